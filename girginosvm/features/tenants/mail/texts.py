"""The sentences of the e-mails, in English and Turkish.

A subject has no value but the operator's name. The only text of a tenant in a body is the name of its own VM.
"""

from typing import Final

from girginosvm.features.tenants.mail.records import Language

_ENGLISH: Final = {
    "greeting": "Hello,",
    "portal": "Portal: {url}",
    "support": "Support: {support}",
    "more": "and {count} more",
    "test.subject": "Test e-mail",
    "test": "This is a test. Your customers get their e-mails from this sender, and in this form.",
    "invitation.subject": "Your invitation",
    "invitation": "You have been invited to the account {customer} at {brand}. Choose your password here:",
    "invitation.end": "The link works once, until {time}. If you did not expect this e-mail, you can ignore it.",
    "password.subject": "Choose a new password",
    "password": "A new password was requested for your e-mail address at {brand}.",
    "password.link": "Choose it here for the account {customer}:",
    "password.end": (
        "A link works once, for {minutes} minutes. Using it signs you out everywhere and revokes your API "
        "tokens. If you did not ask for it, ignore this e-mail: your password stays as it is."
    ),
    "new-vm.subject": "Your new VM",
    "new-vm": "Your VM {vm} has been created.",
    "new-vm.image": "Image: {image}",
    "new-vm.address": "Address: {address}",
    "new-vm.no-address": "Address: assigned by the network when the VM starts",
    "new-vm.login": "Login name: {login}",
    "new-vm.login.usual": "Login name: {login} (the usual one for this system)",
    "new-vm.login.unknown": "Login name: the default user of the image",
    "new-vm.login.iso": "Login name: the one that you choose during the installation",
    "new-vm.login.password": "Login name for the password set at creation: {login}",
    "new-vm.user-data": "The cloud-init configuration of the VM may set up other users.",
    "new-vm.private": "The VM is in a private network, so its IPv4 address cannot be reached from the internet.",
    "new-vm.forward": "To connect to it, for example by SSH, forward a port on the VM's Network tab in the portal.",
    "new-vm.ask-forward": "To connect to it, for example by SSH, ask us to forward a port.",
    "new-vm.console": "You can open its console in the portal.",
    "new-vm.end": "We never send passwords by e-mail.",
    "traffic.subject": "The traffic of a VM is nearly used up",
    "traffic": "Your VM {vm} has used {used} of the {volume} of traffic that it includes. "
    "The counter is reset on {date}.",
    "traffic.slowed": "If the VM uses up its traffic, its speed is limited to {mbit_s} Mbit/s until that date.",
    "suspension.subject": "Your account has been suspended",
    "suspension": "Your account {customer} has been suspended. Its VMs are shut down and cannot be started. "
    "The suspension deletes no data.",
    "suspension.vm.subject": "A VM has been suspended",
    "suspension.vm": "Your VM {vm} has been suspended. It is shut down and cannot be started. "
    "The suspension deletes no data.",
    "suspension.reason": "Reason: {reason}",
    "suspension-end.subject": "Your account is no longer suspended",
    "suspension-end": (
        "The suspension of your account {customer} has ended. The VMs that were running before are "
        "started again, unless they were suspended individually."
    ),
    "suspension-end.vm.subject": "A VM is no longer suspended",
    "suspension-end.vm": "The suspension of your VM {vm} has ended. If it was running before, it is started again.",
    "maintenance.subject": "Planned maintenance",
    "maintenance": "We have planned maintenance that concerns your VMs.",
    "maintenance-changed.subject": "Planned maintenance has changed",
    "maintenance-changed": "The maintenance that concerns your VMs has changed. This is now planned:",
    "maintenance-cancelled.subject": "Planned maintenance has been cancelled",
    "maintenance-cancelled": "The following maintenance has been cancelled.",
    "maintenance.time": "Start: {start}\nEnd: {end}",
    "maintenance.vms": "Your VMs: {vms}",
}
_TURKISH: Final = {
    "greeting": "Merhaba,",
    "portal": "Portal: {url}",
    "support": "Destek: {support}",
    "more": "ve {count} tane daha",
    "test.subject": "Deneme e-postası",
    "test": "Bu bir denemedir. Müşterileriniz e-postalarını bu göndericiden ve bu biçimde alır.",
    "invitation.subject": "Davetiniz",
    "invitation": "{brand} üzerindeki {customer} hesabına davet edildiniz. Parolanızı buradan belirleyin:",
    "invitation.end": "Bağlantı bir kez kullanılabilir; son geçerlilik zamanı: {time}. "
    "Bu e-postayı beklemiyorsanız dikkate almayın.",
    "password.subject": "Yeni parolanızı belirleyin",
    "password": "{brand} üzerinde e-posta adresiniz için yeni bir parola istendi.",
    "password.link": "{customer} hesabının parolasını buradan belirleyin:",
    "password.end": "Bağlantı {minutes} dakika içinde bir kez kullanılabilir. Kullandığınızda oturumlarınız ve API "
    "token'larınız geçersiz olur. Bu isteği siz yapmadıysanız e-postayı dikkate almayın; parolanız değişmez.",
    "new-vm.subject": "Yeni sanal makineniz",
    "new-vm": "{vm} adlı sanal makineniz oluşturuldu.",
    "new-vm.image": "İşletim sistemi: {image}",
    "new-vm.address": "Adres: {address}",
    "new-vm.no-address": "Adres: sanal makine açılırken ağ tarafından atanır",
    "new-vm.login": "Kullanıcı adı: {login}",
    "new-vm.login.usual": "Kullanıcı adı: {login} (bu sistemde genellikle kullanılan ad)",
    "new-vm.login.unknown": "Kullanıcı adı: imajın varsayılan kullanıcısı",
    "new-vm.login.iso": "Kullanıcı adı: kurulum sırasında belirleyeceğiniz ad",
    "new-vm.login.password": "Oluştururken belirlenen parola için kullanıcı adı: {login}",
    "new-vm.user-data": "Sanal makinenin cloud-init yapılandırması başka kullanıcılar oluşturabilir.",
    "new-vm.private": "Sanal makine özel bir ağda olduğundan IPv4 adresine internetten erişilemez.",
    "new-vm.forward": "Örneğin SSH ile bağlanmak için portalda sanal makinenin Ağ sekmesinden bir port yönlendirin.",
    "new-vm.ask-forward": "Örneğin SSH ile bağlanmak için bizden port yönlendirmesi isteyin.",
    "new-vm.console": "Konsolunu portaldan açabilirsiniz.",
    "new-vm.end": "Parolaları hiçbir zaman e-postayla göndermeyiz.",
    "traffic.subject": "Bir sanal makinenizin trafiği dolmak üzere",
    "traffic": "{vm} adlı sanal makineniz bu dönemdeki {volume} trafik hakkının {used} kadarını kullandı. "
    "Sayaç {date} tarihinde sıfırlanır.",
    "traffic.slowed": "Trafik hakkı aşılırsa hızı o tarihe kadar {mbit_s} Mbit/s ile sınırlanır.",
    "suspension.subject": "Hesabınız askıya alındı",
    "suspension": "{customer} hesabınız askıya alındı. Sanal makineleriniz kapatılacak ve başlatılamayacak. "
    "Askıya alma hiçbir veriyi silmez.",
    "suspension.vm.subject": "Bir sanal makineniz askıya alındı",
    "suspension.vm": "{vm} adlı sanal makineniz askıya alındı. Kapatılacak ve başlatılamayacak. "
    "Askıya alma hiçbir veriyi silmez.",
    "suspension.reason": "Neden: {reason}",
    "suspension-end.subject": "Hesabınız yeniden etkin",
    "suspension-end": "{customer} hesabınız askıdan çıkarıldı. Daha önce çalışan sanal makineleriniz, ayrıca askıya "
    "alınmış değillerse yeniden başlatılır.",
    "suspension-end.vm.subject": "Bir sanal makineniz askıdan çıkarıldı",
    "suspension-end.vm": "{vm} adlı sanal makineniz askıdan çıkarıldı. Daha önce çalışıyorduysa yeniden başlatılır.",
    "maintenance.subject": "Planlı bakım",
    "maintenance": "Sanal makinelerinizi etkileyen bir bakım planladık.",
    "maintenance-changed.subject": "Planlı bakımda değişiklik",
    "maintenance-changed": "Sanal makinelerinizi etkileyen bakımda değişiklik yapıldı. Güncel plan şöyle:",
    "maintenance-cancelled.subject": "Planlı bakım iptal edildi",
    "maintenance-cancelled": "Aşağıdaki bakım iptal edildi.",
    "maintenance.time": "Başlangıç: {start}\nBitiş: {end}",
    "maintenance.vms": "Sanal makineleriniz: {vms}",
}
TEXTS: Final[dict[Language, dict[str, str]]] = {"en": _ENGLISH, "tr": _TURKISH}

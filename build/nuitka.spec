# Options of the compiler, one a line; build/compile.sh reads this file.
--mode=standalone
--main=girginosvm
--python-flag=-m
--python-flag=isolated
--deployment
--assume-yes-for-downloads
# not "girginosvm": package data lies in a folder of that name beside it
--output-filename=girginosvm.bin
--lto=no
--static-libpython=no
--reproducible=yes
--update-check=never
--user-plugin=build/nuitka_plugin.py

# our own package: every module
--include-package=girginosvm

# modules that are imported by a computed name
--include-package=pyroute2.netlink.rtnl.ifinfmsg.plugins
--include-package=asyncssh
--include-package=rich._unicode_data
--include-module=_cffi_backend
--include-module=cryptography.x509
--include-module=cryptography.hazmat.primitives.asymmetric.ed25519
--include-module=libvirtaio
--include-module=pycdlib
--include-module=pysyncobj
--include-module=zstandard.backend_c

# fido2.server reads this list when it is imported
--include-package-data=fido2:public_suffix_list.dat

# C accelerators that are left out when Python has them as .so files: json without _json loads 20 times slower
--include-module=_json
--include-module=_bisect
--include-module=_heapq
--include-module=yaml._yaml

# Never bundled: libraries of the system. A process has one library of each name, so a bundled one would hide the newer
# one that the host's libvirt needs. They also get the security updates of the host.
--noinclude-dlls=libvirt*.so*
--noinclude-dlls=libssl.so*
--noinclude-dlls=libcrypto.so*
--noinclude-dlls=libgcc_s.so*
--noinclude-dlls=libstdc++.so*
--noinclude-dlls=libz.so*
--noinclude-dlls=libffi.so*
--noinclude-dlls=liblzma.so*
--noinclude-dlls=libbz2.so*
--noinclude-dlls=libuuid.so*
--noinclude-dlls=libsqlite3.so*
--noinclude-dlls=libzstd.so*

# not needed at run time (pyroute2 needs unittest.mock: unittest stays)
--nofollow-import-to=pyroute2.fixtures
--nofollow-import-to=pygments
--nofollow-import-to=zstandard.backend_cffi
# asked for by yarl when they are there; the tests' tools bring them
--nofollow-import-to=pydantic
--nofollow-import-to=pydantic_core
--noinclude-pytest-mode=nofollow
--noinclude-setuptools-mode=nofollow

# Packages stay bytecode inside the executable. As machine code they are no faster, need more memory, and take much
# longer to compile.
--noinclude-custom-mode=girginosvm:bytecode
--noinclude-custom-mode=acme:bytecode
--noinclude-custom-mode=aiohappyeyeballs:bytecode
--noinclude-custom-mode=aiohttp:bytecode
--noinclude-custom-mode=aiosignal:bytecode
--noinclude-custom-mode=apsw:bytecode
--noinclude-custom-mode=argon2:bytecode
--noinclude-custom-mode=_argon2_cffi_bindings:bytecode
--noinclude-custom-mode=asyncssh:bytecode
--noinclude-custom-mode=attr:bytecode
--noinclude-custom-mode=attrs:bytecode
--noinclude-custom-mode=bcrypt:bytecode
--noinclude-custom-mode=certifi:bytecode
--noinclude-custom-mode=cffi:bytecode
--noinclude-custom-mode=charset_normalizer:bytecode
--noinclude-custom-mode=cryptography:bytecode
--noinclude-custom-mode=fido2:bytecode
--noinclude-custom-mode=frozenlist:bytecode
--noinclude-custom-mode=idna:bytecode
--noinclude-custom-mode=josepy:bytecode
--noinclude-custom-mode=joserfc:bytecode
--noinclude-custom-mode=libvirt:bytecode
--noinclude-custom-mode=libvirt_lxc:bytecode
--noinclude-custom-mode=libvirt_qemu:bytecode
--noinclude-custom-mode=libvirtaio:bytecode
--noinclude-custom-mode=markdown_it:bytecode
--noinclude-custom-mode=mdurl:bytecode
--noinclude-custom-mode=msgspec:bytecode
--noinclude-custom-mode=multidict:bytecode
--noinclude-custom-mode=OpenSSL:bytecode
--noinclude-custom-mode=propcache:bytecode
--noinclude-custom-mode=pycdlib:bytecode
--noinclude-custom-mode=pycparser:bytecode
--noinclude-custom-mode=pyrage:bytecode
--noinclude-custom-mode=pyrfc3339:bytecode
--noinclude-custom-mode=pyroute2:bytecode
--noinclude-custom-mode=pysyncobj:bytecode
--noinclude-custom-mode=requests:bytecode
--noinclude-custom-mode=rich:bytecode
--noinclude-custom-mode=rich_argparse:bytecode
--noinclude-custom-mode=segno:bytecode
--noinclude-custom-mode=typing_extensions:bytecode
--noinclude-custom-mode=urllib3:bytecode
--noinclude-custom-mode=yaml:bytecode
--noinclude-custom-mode=yarl:bytecode
--noinclude-custom-mode=zstandard:bytecode

"""Uses a client that openapi-python-client has generated. It runs in the generator's environment, not in ours.

The arguments are the agent's socket and an image file. It prints the type of each answer.
"""

import sys
from io import BytesIO
from pathlib import Path

import httpx
from api import AuthenticatedClient
from api.api.image import upload_image
from api.api.vm import create_vm, list_vms, show_vm
from api.models import CreateVmBody
from api.types import File


def main(socket: str, image: str) -> None:
    transport = httpx.HTTPTransport(uds=socket)
    client = AuthenticatedClient("http://localhost", token="", raise_on_unexpected_status=True)
    client.set_httpx_client(httpx.Client(base_url="http://localhost", transport=transport, timeout=90))

    def report(answer):
        print(answer.status_code.value, type(answer.parsed).__name__)
        return answer

    report(upload_image.sync_detailed("sent", client=client, body=File(BytesIO(Path(image).read_bytes()))))
    report(create_vm.sync_detailed(client=client, body=CreateVmBody(name="one", image="tiny"), prefer="wait=60"))
    report(create_vm.sync_detailed(client=client, body=CreateVmBody(name="two", image="tiny")))
    report(list_vms.sync_detailed(client=client))
    report(show_vm.sync_detailed("one", client=client))
    report(show_vm.sync_detailed("none", client=client))


if __name__ == "__main__":
    main(*sys.argv[1:])

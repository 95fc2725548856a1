#!/usr/bin/env bash
# A client that is generated from the node's OpenAPI file stores and reads files in folders, and parses ordinary answers.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand openapi-python-client

cluster 1
curl --fail --silent --oauth2-bearer "$KEPLER_TOKEN" "$KEPLER_URL/v1/openapi.json" >openapi.json
echo 'post_hooks: []' >generator.yaml
openapi-python-client generate --path openapi.json --config generator.yaml --meta none --output-path generated >generator.log 2>&1

# This Python has the client's dependencies.
"$(dirname "$(realpath "$(command -v openapi-python-client)")")/python" - <<'PYTHON'
import io, os
from generated import AuthenticatedClient
from generated.api.access import get_me
from generated.api.cluster import get_cluster, get_health, get_recent, get_summary
from generated.api.files import delete_file, get_archive, get_file, list_files, put_file, stat_file
from generated.api.history import list_versions
from generated.models import Durability, Problem
from generated.types import File

client = AuthenticatedClient(os.environ["KEPLER_URL"], token=os.environ["KEPLER_TOKEN"], httpx_args={"trust_env": False})
name = "photos/2026/50%2Foff é.txt"
receipt = put_file.sync(name, client=client, body=File(io.BytesIO(b"meow")))
assert (receipt.name, receipt.durability) == (name, Durability.QUORUM), receipt
assert get_file.sync(name, client=client).payload.read() == b"meow"
assert name in [file.name for file in list_files.sync(client=client).files]
assert get_archive.sync_detailed("photos/", client=client).content.startswith(b"PK")
answers = [call.sync_detailed(name, client=client) for call in (stat_file, list_versions)]
answers += [call.sync_detailed(client=client) for call in (get_me, get_cluster, get_health, get_recent, get_summary)]
for answer in answers:
    assert answer.status_code == 200 and answer.parsed is not None, answer
assert delete_file.sync_detailed(name, client=client).status_code == 204
assert isinstance(get_file.sync(name, client=client), Problem)
PYTHON
ok "the generated client works"

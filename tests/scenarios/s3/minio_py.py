"""What programs do that use minio-py: objects, large ones in parts, listings, deletions of many, copies and parts of others.

In the end a node dies while it is sent a large object.
"""

import io
import os
import sys

import urllib3
from minio import Minio
from minio.commonconfig import ComposeSource, CopySource
from minio.deleteobjects import DeleteObject
from minio.error import MinioException

NODES = [Minio(endpoint.removeprefix("http://"), os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"], secure=False)
         for endpoint in os.environ["S3_ENDPOINTS"].split()]
ONE, OTHER = NODES[0], NODES[-1]

ONE.make_bucket("fourth")
assert OTHER.bucket_exists("fourth") and not OTHER.bucket_exists("never")
small, large = b"small", os.urandom(25_000_000)
ONE.put_object("fourth", "a/small", io.BytesIO(small), len(small), metadata={"colour": "red"})
ONE.put_object("fourth", "large", io.BytesIO(large), -1, part_size=5 << 20)
assert OTHER.get_object("fourth", "a/small").read() == small
assert OTHER.get_object("fourth", "large").read() == large
assert OTHER.get_object("fourth", "large", offset=9_999_999, length=20).read() == large[9_999_999:10_000_019]
assert OTHER.stat_object("fourth", "a/small").metadata["x-amz-meta-colour"] == "red"
OTHER.copy_object("fourth", "copy", CopySource("fourth", "a/small"))
OTHER.compose_object("fourth", "whole", [ComposeSource("fourth", "large"), ComposeSource("fourth", "copy")])
assert ONE.get_object("fourth", "whole").read() == large + small
names = [found.object_name for found in OTHER.list_objects("fourth", recursive=True)]
assert names == ["a/small", "copy", "large", "whole"], names
assert sorted(found.object_name for found in OTHER.list_objects("fourth")) == ["a/", "copy", "large", "whole"]
assert not list(ONE.remove_objects("fourth", [DeleteObject(name) for name in names]))

large = os.urandom(60_000_000)
print("KILL", flush=True)
for node in NODES + NODES:
    try:
        node.put_object("fourth", "large", io.BytesIO(large), -1, part_size=5 << 20)
        break
    except (MinioException, urllib3.exceptions.HTTPError) as error:
        print("not at this node:", error, file=sys.stderr)
assert OTHER.get_object("fourth", "large").read() == large
OTHER.remove_object("fourth", "large")
OTHER.remove_bucket("fourth")

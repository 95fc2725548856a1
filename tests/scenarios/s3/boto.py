"""What programs do that use boto3: one function a claim, against all nodes of a cluster.

The environment names the endpoints (S3_ENDPOINTS, with blanks between them) and the key, as for AWS.
"""

import base64
import hashlib
import io
import itertools
import os
import sys
import urllib.error
import urllib.request
import zlib
from concurrent.futures import ThreadPoolExecutor

import boto3
from boto3.exceptions import S3UploadFailedError
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

ENDPOINTS = os.environ["S3_ENDPOINTS"].split()
FULL = os.environ.get("FULL") == "1"
PART = 5 << 20


def client(endpoint, **settings):
    """A client of one node that tries nothing again unless told so."""
    settings = {"retries": {"max_attempts": 0}, "s3": {"addressing_style": "path"}, "max_pool_connections": 32, **settings}
    return boto3.client("s3", endpoint_url=endpoint, config=Config(**settings))


NODES = [client(endpoint) for endpoint in ENDPOINTS]
ONE, OTHER = NODES[0], NODES[-1]


def code(call, **arguments):
    """The code of the error that a call must end in."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    raise AssertionError(f"{call} {arguments} succeeded")


def buckets():
    """A bucket is there for all nodes, may be made again, and goes when it is empty."""
    ONE.create_bucket(Bucket="made")
    OTHER.create_bucket(Bucket="made")
    assert "made" in [bucket["Name"] for bucket in OTHER.list_buckets()["Buckets"]]
    OTHER.put_object(Bucket="made", Key="a", Body=b"x")
    assert code(ONE.delete_bucket, Bucket="made") == "BucketNotEmpty"
    ONE.delete_object(Bucket="made", Key="a")
    ONE.delete_bucket(Bucket="made")
    assert code(OTHER.head_bucket, Bucket="never") == "404"
    assert code(ONE.get_object, Bucket="never", Key="a") == "NoSuchBucket"
    assert code(ONE.put_object, Bucket="never", Key="a", Body=b"") == "NoSuchBucket"
    assert "Status" not in ONE.get_bucket_versioning(Bucket="basket")


def objects():
    """What is said of an object comes back, by any node; its ETag is its MD5."""
    said = {"ContentType": "text/x-a", "CacheControl": "max-age=5", "ContentLanguage": "de", "ContentEncoding": "gzip",
            "ContentDisposition": "inline", "Metadata": {"colour": "red"}}
    written = ONE.put_object(Bucket="basket", Key="ä b+c%/'\"&", Body=b"hello", **said)
    assert written["ETag"] == f'"{hashlib.md5(b"hello").hexdigest()}"'
    for node in NODES:
        read = node.get_object(Bucket="basket", Key="ä b+c%/'\"&")
        assert read["Body"].read() == b"hello" and read["ETag"] == written["ETag"]
        assert {key: read[key] for key in said} == said, read
    part = ONE.get_object(Bucket="basket", Key="ä b+c%/'\"&", Range="bytes=1-2")
    assert part["Body"].read() == b"el" and part["ContentRange"] == "bytes 1-2/5"
    assert code(ONE.get_object, Bucket="basket", Key="ä b+c%/'\"&", Range="bytes=9-") == "InvalidRange"
    assert code(ONE.get_object, Bucket="basket", Key="none") == "NoSuchKey"
    assert code(ONE.get_object, Bucket="basket", Key="ä b+c%/'\"&", IfNoneMatch=written["ETag"]) == "304"
    assert code(ONE.get_object, Bucket="basket", Key="ä b+c%/'\"&", IfMatch='"x"') == "PreconditionFailed"
    for wrong in ("a//b", "../a", "a/./b"):
        assert code(ONE.put_object, Bucket="basket", Key=wrong, Body=b"") in ("InvalidArgument", "InvalidURI"), wrong
    copied = OTHER.copy_object(Bucket="basket", Key="copy", CopySource={"Bucket": "basket", "Key": "ä b+c%/'\"&"})
    assert copied["CopyObjectResult"]["ETag"] == written["ETag"]
    assert ONE.head_object(Bucket="basket", Key="copy")["Metadata"] == {"colour": "red"}
    ONE.copy_object(Bucket="basket", Key="copy", CopySource="basket/copy", MetadataDirective="REPLACE", Metadata={"colour": "blue"})
    assert OTHER.head_object(Bucket="basket", Key="copy")["Metadata"] == {"colour": "blue"}
    address = ONE.generate_presigned_url("get_object", {"Bucket": "basket", "Key": "copy", "ResponseContentType": "a/b"})
    with urllib.request.urlopen(address) as answer:
        assert answer.read() == b"hello" and answer.headers["Content-Type"] == "a/b"
        assert "sandbox" in answer.headers["Content-Security-Policy"]


def traps():
    """What looks like something else is not done, and what is odd is answered."""
    ONE.put_object(Bucket="basket", Key="secret", Body=b"plan")
    address = ONE.generate_presigned_url("put_object", {"Bucket": "basket", "Key": "open"})
    request = urllib.request.Request(address, b"", {"x-amz-copy-source": "/basket/secret"}, method="PUT")
    try:
        urllib.request.urlopen(request)
        raise AssertionError("a header that was not signed is obeyed")
    except urllib.error.HTTPError as error:
        assert error.code == 403, error
    there = {"Bucket": "basket", "Key": "secret"}
    ONE.put_object(Bucket="basket", Key="empty", Body=b"")
    onto = {"Bucket": "basket", "Key": "empty", "CopySource": "basket/secret"}
    assert code(ONE.copy_object, IfNoneMatch="*", **onto) == "PreconditionFailed"
    assert code(ONE.delete_object, IfMatchSize=7, **there) == "NotImplemented"
    rename = getattr(ONE, "rename_object", None)
    if rename:
        assert code(rename, RenameSource="basket/secret", Bucket="basket", Key="other") == "NotImplemented"
    assert OTHER.get_object(**there)["Body"].read() == b"plan"
    assert code(ONE.get_object, Bucket="basket", Key="empty", Range="bytes=-3") == "InvalidRange"
    told = ONE.get_object_attributes(ObjectAttributes=["ETag", "ObjectSize"], **there)
    assert (told["ObjectSize"], told["ETag"].strip('"')) == (4, hashlib.md5(b"plan").hexdigest()), told


def checksums():
    """Checksums of each kind are verified, kept and told again; a wrong one stores nothing."""
    body = os.urandom(300_000)
    for algorithm in ("CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"):
        written = ONE.put_object(Bucket="basket", Key=algorithm, Body=body, ChecksumAlgorithm=algorithm)
        read = OTHER.get_object(Bucket="basket", Key=algorithm, ChecksumMode="ENABLED")
        assert read["Body"].read() == body
        assert read[f"Checksum{algorithm}"] == written[f"Checksum{algorithm}"], algorithm
    crc = base64.b64encode(zlib.crc32(body).to_bytes(4, "big")).decode()
    assert ONE.head_object(Bucket="basket", Key="CRC32", ChecksumMode="ENABLED")["ChecksumCRC32"] == crc
    wrong = base64.b64encode(b"0000").decode()
    assert code(ONE.put_object, Bucket="basket", Key="wrong", Body=body, ChecksumCRC32=wrong) == "BadDigest"
    wrong = base64.b64encode(bytes(16)).decode()
    assert code(ONE.put_object, Bucket="basket", Key="wrong", Body=body, ContentMD5=wrong) == "BadDigest"
    assert code(OTHER.head_object, Bucket="basket", Key="wrong") == "404"


def parts():
    """Any node takes any part and completes the upload; asked again, another one answers the same."""
    bodies = [os.urandom(PART), os.urandom(PART), b"the end"]
    upload = ONE.create_multipart_upload(Bucket="basket", Key="parts", Metadata={"colour": "red"})["UploadId"]
    of = {"Bucket": "basket", "Key": "parts", "UploadId": upload}
    assert [one["UploadId"] for one in OTHER.list_multipart_uploads(Bucket="basket")["Uploads"]] == [upload]
    stored = []
    for number, (node, body) in enumerate(zip(itertools.cycle(NODES), bodies), 1):
        stored.append({"PartNumber": number * 3, "ETag": node.upload_part(PartNumber=number * 3, Body=body, **of)["ETag"]})
    listed = OTHER.list_parts(**of)["Parts"]
    assert [(part["PartNumber"], part["ETag"], part["Size"]) for part in listed] == [
        (part["PartNumber"], part["ETag"], len(body)) for part, body in zip(stored, bodies)]
    wrong = [{**stored[0], "ETag": '"0"'}, *stored[1:]]
    assert code(ONE.complete_multipart_upload, MultipartUpload={"Parts": wrong}, **of) == "InvalidPart"
    assert code(ONE.complete_multipart_upload, MultipartUpload={"Parts": stored[::-1]}, **of) == "InvalidPartOrder"
    answers = [node.complete_multipart_upload(MultipartUpload={"Parts": stored}, **of)["ETag"] for node in NODES]
    whole = hashlib.md5(b"".join(hashlib.md5(body).digest() for body in bodies)).hexdigest()
    assert answers == [f'"{whole}-3"'] * len(NODES), answers
    read = OTHER.get_object(Bucket="basket", Key="parts")
    assert read["Body"].read() == b"".join(bodies) and read["ETag"] == answers[0]
    assert read["Metadata"] == {"colour": "red"}
    # Somebody else completed it with other parts.
    fewer = {"Parts": stored[:1]}
    assert code(ONE.complete_multipart_upload, MultipartUpload=fewer, **of) == "InvalidPart"
    given_up = ONE.create_multipart_upload(Bucket="basket", Key="parts")["UploadId"]
    OTHER.abort_multipart_upload(Bucket="basket", Key="parts", UploadId=given_up)
    assert code(ONE.upload_part, Bucket="basket", Key="parts", UploadId=given_up, PartNumber=1, Body=b"") == "NoSuchUpload"


def races():
    """Of many who write on one condition at once, through all nodes, one wins."""
    rounds, writers = 200 if FULL else 4, 2 * len(NODES)
    ways = {"If-None-Match": lambda tag: {"IfNoneMatch": "*"}, "If-Match": lambda tag: {"IfMatch": tag}}
    patient = [client(endpoint, retries={"max_attempts": 9, "mode": "standard"}) for endpoint in ENDPOINTS]
    with ThreadPoolExecutor(writers) as pool:
        for number, (name, way) in itertools.product(range(rounds // 2), ways.items()):
            key, tag = f"race/{name}/{number}", None
            if name == "If-Match":
                tag = ONE.put_object(Bucket="basket", Key=key, Body=b"first")["ETag"]

            def write(writer):
                try:
                    patient[writer % len(patient)].put_object(Bucket="basket", Key=key, Body=str(writer).encode(), **way(tag))
                    return writer
                except ClientError as error:
                    assert error.response["Error"]["Code"] in ("PreconditionFailed", "ServiceUnavailable"), error
                    return None
            won = [writer for writer in pool.map(write, range(writers)) if writer is not None]
            head = OTHER.get_object(Bucket="basket", Key=key)["Body"].read()
            # Who was told that it is not known may have won.
            assert len(won) <= 1 and (not won or head == str(won[0]).encode()), (key, won, head)
            assert won or head != b"first", f"nobody won {key}"


def listings():
    """Pages of keys with every kind of delimiter are those that the keys make; what one node wrote another lists."""
    names = [f"{a}/{b}--{c}" for a in "xyz" for b in range(20 if FULL else 12) for c in range(170 if FULL else 3)]
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(lambda pair: pair[0].put_object(Bucket="lists", Key=pair[1], Body=b""), zip(itertools.cycle(NODES), names)))
    for prefix, delimiter, size in itertools.product(("", "x/", "y/1", "none"), ("", "/", "--", "-", "1"), (1000 if FULL else 100, 7)):
        if size == 7 and (delimiter == "" or prefix == ""):
            continue
        keys, prefixes = set(), set()
        for name in names:
            if name.startswith(prefix):
                at = name.find(delimiter, len(prefix)) if delimiter else -1
                (prefixes.add(name[:at + len(delimiter)]) if at >= 0 else keys.add(name))
        for call in ("list_objects_v2", "list_objects"):
            pages = OTHER.get_paginator(call).paginate(
                Bucket="lists", Prefix=prefix, Delimiter=delimiter, PaginationConfig={"PageSize": size})
            pages = list(pages)
            found = [one["Key"] for page in pages for one in page.get("Contents", [])]
            folded = [one["Prefix"] for page in pages for one in page.get("CommonPrefixes", [])]
            assert found == sorted(keys) and folded == sorted(prefixes), (call, prefix, delimiter, size)
    for number in range(1000 if FULL else 9):
        NODES[number % len(NODES)].put_object(Bucket="lists", Key=f"new/{number}", Body=b"")
        seen = NODES[(number + 1) % len(NODES)].list_objects_v2(Bucket="lists", Prefix=f"new/{number}")
        assert seen["KeyCount"] >= 1, f"new/{number} is not listed"
    gone = [{"Key": name} for name in names[:1000]] + [{"Key": "never was"}]
    assert "Errors" not in ONE.delete_objects(Bucket="lists", Delete={"Objects": gone[1:]})
    assert code(ONE.head_object, Bucket="lists", Key=names[999 if len(names) > 999 else -1]) == "404"


def death():
    """A node dies while a large object is sent in parts; another one takes it, and has what was there."""
    ONE.put_object(Bucket="basket", Key="before", Body=b"kept")
    large = os.urandom(60_000_000 if FULL else 9_000_000)
    print("KILL", flush=True)
    for node in itertools.islice(itertools.cycle(NODES), 2 * len(NODES)):
        try:
            node.upload_fileobj(io.BytesIO(large), "basket", "large")
            break
        except (BotoCoreError, ClientError, S3UploadFailedError) as error:
            print("not at", node.meta.endpoint_url, error, file=sys.stderr)
    for node in NODES[1:]:
        assert node.get_object(Bucket="basket", Key="large")["Body"].read() == large
        assert node.get_object(Bucket="basket", Key="before")["Body"].read() == b"kept"


if __name__ == "__main__":
    for bucket in ("basket", "lists"):
        ONE.create_bucket(Bucket=bucket)
    for claim in (buckets, objects, traps, checksums, parts, races, listings, death):
        print(claim.__name__, flush=True)
        claim()
    sys.exit(0)

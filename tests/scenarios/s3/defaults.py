"""What S3 clients send with their default settings: never the wrong object, and never a success for something not done.

One function a claim. S3_ENDPOINTS names the nodes, and S3_PUBLIC_ENDPOINT the S3 port of the first.
"""

import base64
import hashlib
import http.client
import json
import os
import re
import sys
import time
import zlib
from pathlib import Path
from urllib.parse import urlsplit
from xml.etree import ElementTree

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

ENDPOINT, PUBLIC = os.environ["S3_ENDPOINTS"].split()[0], os.environ["S3_PUBLIC_ENDPOINT"]
PART = 5 << 20


def client(secret="kepler", **settings):
    config = Config(retries={"max_attempts": 0}, **settings)
    return boto3.client("s3", endpoint_url=ENDPOINT, aws_access_key_id="root", aws_secret_access_key=secret, config=config)


S3 = client()


def code(call, **arguments):
    """The code of the error that a call must end in."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    raise AssertionError(f"{call} {arguments} succeeded")


def send(method, url, body=None, headers=None):
    """The status, headers and body of an answer."""
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=300)
    connection.request(method, url[url.index(parts.netloc) + len(parts.netloc):], body, headers or {})
    answer = connection.getresponse()
    return answer.status, answer.headers, answer.read()


def signed(method, path, body=b"", headers=None, sent=None):
    """Signs `body`, and sends `sent` in its place if that is given."""
    request = AWSRequest(method, ENDPOINT + path, headers or {}, body)
    S3SigV4Auth(Credentials("root", "kepler"), "s3", "us-east-1").add_auth(request)
    return send(method, request.url, sent or body or None, {name: value.encode() for name, value in request.headers.items()})


def read(key, bucket="one"):
    return S3.get_object(Bucket=bucket, Key=key)["Body"].read()


def crc32(data):
    return base64.b64encode(zlib.crc32(data).to_bytes(4, "big")).decode()


def operations():
    """Every operation that botocore knows is listed in docs/reference/S3-API.md, and the node refuses exactly those listed as refused."""
    page = (Path(__file__).parents[3] / "docs/reference/S3-API.md").read_text()
    done, refused = (set(re.findall(r"\b[A-Z][a-z]+[A-Z]\w+", page.split(f"### {title}\n")[1].split("\n#")[0]))
                     for title in ("Implemented", "Refused"))
    model = S3.meta.service_model
    for name in model.operation_names:
        assert (name in done) != (name in refused), f"{name} must be listed once"
        operation = model.operation_model(name)
        S3.create_bucket(Bucket="probe")
        path = "/probe" + operation.http["requestUri"].replace("/{Bucket}", "").replace("{Key+}", "key")
        path = "/" if name == "ListBuckets" else path
        headers = {}
        for member in operation.input_shape.required_members if operation.input_shape else ():
            place = operation.input_shape.members[member].serialization
            if place.get("location") == "querystring":
                path += f"{'&' if '?' in path else '?'}{place['name']}=1"
            elif place.get("location") == "header":
                headers[place["name"]] = "probe/key"
        # Only its endpoint tells it from ListBuckets.
        if name != "ListDirectoryBuckets":
            status, _, body = signed(operation.http["method"], path, headers=headers)
            assert (status == 501) == (name in refused), (name, status, body)


def addressing():
    """The bucket in the host is the bucket, and a host that may or may not name one is refused."""
    S3.put_object(Bucket="two", Key="report", Body=b"precious")
    for number, domain in enumerate(("localhost", "s3.localhost")):
        assert signed("PUT", "/two/report", b"%d" % number, {"Host": f"one.{domain}:80"})[0] == 200
        assert (read("two/report"), read("report", "two")) == (b"%d" % number, b"precious")
        assert b"<Key>two/report</Key>" in signed("GET", "/?list-type=2", headers={"Host": f"one.{domain}"})[2]
    assert signed("GET", "/two/report", headers={"Host": "s3.localhost"})[2] == b"precious"
    for method, path in [("PUT", "/"), ("GET", "/?list-type=2"), ("POST", "/key?uploads")]:
        status, _, body = signed(method, path, headers={"Host": "files.localhost"})
        assert status == 501 and b"If files is a bucket, set S3_DOMAIN=localhost" in body, body
    # PUBLIC_URL names this host, but it is below localhost too.
    assert signed("GET", "/two/report", headers={"Host": "files.localhost"})[2] == b"precious"
    S3.create_bucket(Bucket="files")
    status, _, body = signed("PUT", "/two/report", b"lost", {"Host": "files.localhost"})
    assert status == 400 and b"S3_DOMAIN" in body and read("report", "two") == b"precious"


def copies():
    """A plus in the source is a space, and any bucket can be a source."""
    S3.create_bucket(Bucket="Old_Style")
    for key in ("a b", "a+b"):
        S3.put_object(Bucket="Old_Style", Key=key, Body=key.encode())
    for source, expected in (("a+b", b"a b"), ("a%2Bb", b"a+b")):
        assert signed("PUT", "/one/copy", headers={"x-amz-copy-source": f"Old_Style/{source}"})[0] == 200
        assert read("copy") == expected
    copied = S3.copy_object(Bucket="one", Key="summed", CopySource="one/copy", ChecksumAlgorithm="SHA256")
    assert copied["CopyObjectResult"]["ChecksumSHA256"] == base64.b64encode(hashlib.sha256(b"a+b").digest()).decode()


def refusals():
    """What is not implemented or not as announced stores nothing."""
    at = {"Bucket": "one", "Key": "refused"}
    for asked in ({"GrantRead": 'id="a"'}, {"ACL": "public-read"}, {"SSEKMSKeyId": "a"}):
        assert code(S3.put_object, **at, **asked) == "NotImplemented", asked
    assert code(S3.put_object, **at, ObjectLockLegalHoldStatus="ON") == "InvalidRequest"
    assert code(S3.put_object, **at, ContentMD5="c2hvcnQ=") == "InvalidDigest"
    assert signed("PUT", "/one/refused", b"x", {"x-amz-checksum-sha512": "AAAA"})[0] == 501
    assert signed("PUT", "/one/refused", b"signed", sent=b"forged")[0] == 400
    assert code(S3.head_object, **at) == "404"
    for size, expected in ((60_000, 200), (70_000, 400)):
        rule = "<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>"
        xml = f"<CORSConfiguration>{rule}{' ' * size}</CORSConfiguration>".encode()
        assert signed("PUT", "/one?cors", xml, sent=iter([xml]))[0] == expected
    status, headers, body = signed("GET", "/one/refused")
    assert status == 404 and ElementTree.fromstring(body).findtext("RequestId") == headers["x-amz-request-id"]


def headers():
    """Headers come back as sent, and conditions follow HTTP."""
    sent = {"Content-Type": "pdf", "Expires": "0", "Content-Encoding": "deflate, gzip", "Cache-Control": "max-age=60",
            "Content-Disposition": 'attachment; filename="é.pdf"'}
    old = signed("PUT", "/one/page", b"AAAA")[1]["ETag"]
    new = signed("PUT", "/one/page", b"BBBB", sent, sent=iter([b"BB", b"BB"]))[1]["ETag"]
    came = signed("GET", "/one/page?v=3")[1]
    assert {name: came[name].encode("latin-1").decode() for name in sent} == sent
    status, came, _ = signed("GET", "/one/page", headers={"If-None-Match": f"{old}, {new}"})
    assert (status, came["ETag"], came["Cache-Control"]) == (304, new, "max-age=60")
    for validator, expected in ((old, b"BBBB"), (came["Last-Modified"], b"BBBB"), (new, b"BB")):
        assert signed("GET", "/one/page", headers={"Range": "bytes=2-", "If-Range": validator})[2] == expected
    assert signed("PUT", "/one/page", b"C", {"If-Match": f"{old}, {new}"})[0] == 200
    assert send("PUT", f"{ENDPOINT}/v1/files/one/odd%EF%BF%BF", b"x", {"Kepler-Client": "test"})[0] < 300
    ElementTree.fromstring(signed("GET", "/one?marker=%01")[2])


def overlaps():
    """Of two overlapping PUTs the one acknowledged last is read, in every interface."""
    for number, prefix in enumerate((None, "/v1/files", "/dav")):
        key = f"overlap{number}"
        S3.put_object(Bucket="one", Key=key, Body=b"old")
        url = S3.generate_presigned_url("put_object", {"Bucket": "one", "Key": key})
        slow = http.client.HTTPConnection(urlsplit(ENDPOINT).netloc, timeout=300)
        slow.putrequest("PUT", f"{prefix}/one/{key}" if prefix else url.removeprefix(ENDPOINT))
        slow.putheader("Content-Length", "4")
        slow.endheaders(b"sl")
        assert read(key) == b"old"
        S3.put_object(Bucket="one", Key=key, Body=b"quick")
        slow.send(b"ow")
        assert slow.getresponse().status < 300 and read(key) == b"slow", prefix


def presigned():
    """Presigned URLs carry headers in their query, with both versions of the signature."""
    assert client("keplerfs").list_buckets()["Buckets"] and code(client("wrong").list_buckets) == "SignatureDoesNotMatch"
    old, new = client(signature_version="s3"), client(signature_version="s3v4")
    assert old.list_objects(Bucket="one")["Name"] == "one"
    url = old.generate_presigned_url("put_object", {"Bucket": "one", "Key": "link", "ContentType": "a/b", "Metadata": {"a": "b"}})
    assert send("PUT", url + "&x-amz-copy-source=two/report", b"x")[0] == 403
    assert send("PUT", url, b"x", {"Content-Type": "a/b"})[0] == 200
    assert S3.head_object(Bucket="one", Key="link")["Metadata"] == {"a": "b"}
    for checksum, expected in (("AAAAAA", 200), ("AAAAAQ", 400)):
        def add(request, checksum=checksum, **_):
            request.url += f"?x-amz-checksum-crc32={checksum}%3D%3D&x-amz-sdk-checksum-algorithm=CRC32"
        new.meta.events.register("before-sign.s3.PutObject", add)
        assert send("PUT", new.generate_presigned_url("put_object", {"Bucket": "one", "Key": "link"}), b"body")[0] == expected
        new.meta.events.unregister("before-sign.s3.PutObject", add)


def forms():
    """A form stores its file if it is what the policy allows, and nothing otherwise."""
    def post(form, data, end=b"\r\n--cut--\r\n", **changed):
        fields = "".join(f'--cut\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'
                         for name, value in {**form["fields"], **changed}.items())
        body = f'{fields}--cut\r\nContent-Disposition: form-data; name="file"; filename="a b"\r\n\r\n'.encode() + data + end
        status, _, answer = send("POST", form["url"], body, {"Content-Type": "multipart/form-data; boundary=cut"})
        return ElementTree.fromstring(answer).findtext("Code") or answer if answer else status

    for version in ("s3", "s3v4"):
        fields = {"Content-Type": "image/png", "x-amz-meta-a": "b"}
        conditions = [["content-length-range", 2, 1_000_000], *({name: value} for name, value in fields.items())]
        make = client(signature_version=version).generate_presigned_post
        form, key = make("one", version + "/${filename}", fields, conditions), f"{version}/a b"
        assert post(form, b"x") == "EntityTooSmall"
        assert post(form, b"data", end=b"") == "IncompleteBody"
        assert post(form, b"data", key="elsewhere") == post(form, b"data", acl="private") == "AccessDenied"
        assert post({**form, "url": f"{ENDPOINT}/two"}, b"data") == "AccessDenied"
        assert post(form, b"data", policy=base64.b64encode(b"{}").decode()) == "SignatureDoesNotMatch"
        assert post(make("one", key, ExpiresIn=-5), b"data") == "AccessDenied"
        assert post(make("one", key, None, [["content-length-range", 0, 3]]), b"data") == "EntityTooLarge"
        assert code(S3.head_object, Bucket="one", Key=key) == "404"
        data = os.urandom(1_000_000)
        assert post(form, data) == 204 and read(key) == data
        head = S3.head_object(Bucket="one", Key=key)
        assert (head["ContentType"], head["Metadata"]) == ("image/png", {"a": "b"})
    status = {"success_action_status": "201"}
    assert f"<Location>{ENDPOINT}/one/made</Location>".encode() in post(make("one", "made", status, [status]), b"")


def parts():
    """The checksum of a whole upload is verified, also if its parts came without one, and parts are read by number."""
    bare, bodies = client(request_checksum_calculation="when_required"), [os.urandom(PART), b"tail"]
    composite = crc32(b"".join(zlib.crc32(body).to_bytes(4, "big") for body in bodies))
    whole = crc32(b"".join(bodies))
    for begin, announced, expected in (({"ChecksumAlgorithm": "CRC32", "ChecksumType": "FULL_OBJECT"}, whole, whole),
                                       ({}, composite, f"{composite}-2")):
        at = {"Bucket": "one", "Key": "in parts"}
        upload = {**at, "UploadId": bare.create_multipart_upload(**at, **begin)["UploadId"]}
        listed = [{"PartNumber": number, "ETag": bare.upload_part(**upload, PartNumber=number, Body=body)["ETag"]}
                  for number, body in enumerate(bodies, 1)]
        upload["MultipartUpload"] = {"Parts": listed}
        assert code(bare.complete_multipart_upload, **upload, ChecksumCRC32="AAAAAQ==") == "BadDigest"
        for _ in range(2):
            done = bare.complete_multipart_upload(**upload, ChecksumCRC32=announced)
            assert (done["ChecksumCRC32"], done["Location"]) == (expected, f"{ENDPOINT}/one/in%20parts")
    for number, body in enumerate(bodies, 1):
        part = S3.get_object(**at, PartNumber=number)
        assert (part["Body"].read(), part["PartsCount"]) == (body, 2)
    assert code(S3.get_object, **at, PartNumber=3) == "InvalidPartNumber"
    attributes = S3.get_object_attributes(**at, ObjectAttributes=["ETag", "ObjectParts"])
    assert (f'"{attributes["ETag"]}"', attributes["ObjectParts"]["TotalPartsCount"]) == (done["ETag"], 2)


def tags():
    """Tags are stored, copied, replaced and removed, and leave the object as it is."""
    at, tag_set = {"Bucket": "one", "Key": "tagged"}, [{"Key": "é &", "Value": ""}]
    etag = S3.put_object(**at, Body=b"x", Tagging="a=b+c", Metadata={"m": "n"})["ETag"]
    S3.copy_object(Bucket="one", Key="copy", CopySource=at, MetadataDirective="REPLACE")
    assert S3.get_object_tagging(Bucket="one", Key="copy")["TagSet"] == [{"Key": "a", "Value": "b c"}]
    S3.put_object_tagging(**at, Tagging={"TagSet": tag_set})
    assert S3.get_object_tagging(**at)["TagSet"] == tag_set
    came = S3.get_object(**at)
    assert (came["ETag"], came["Metadata"], came["TagCount"], came["Body"].read()) == (etag, {"m": "n"}, 1, b"x")
    for wrong in ("&".join(f"{number}=" for number in range(11)), "k" * 129, "k=" + "v" * 257, "a=1&a=2"):
        assert code(S3.put_object, **at, Tagging=wrong) == "InvalidTag"
    S3.delete_object_tagging(**at)
    assert S3.get_object_tagging(**at)["TagSet"] == []
    S3.put_bucket_tagging(Bucket="one", Tagging={"TagSet": tag_set})
    assert S3.get_bucket_tagging(Bucket="one")["TagSet"] == tag_set
    S3.delete_bucket_tagging(Bucket="one")
    assert code(S3.get_bucket_tagging, Bucket="one") == "NoSuchTagSet"


def policies():
    """A policy makes public what it says and no more, until it or its bucket is deleted."""
    def allow(actions, *resources):
        statement = {"Effect": "Allow", "Principal": "*", "Action": actions, "Resource": [f"arn:aws:s3:::{r}" for r in resources]}
        return {"Bucket": "site", "Policy": json.dumps({"Statement": [statement]})}

    def expect(*statuses):
        """A node caches the public grants for a second."""
        deadline = time.monotonic() + 300
        while (came := tuple(send("GET", f"{PUBLIC}/site/{key}")[0] for key in ("open/a", "closed", ""))) != statuses:
            assert time.monotonic() < deadline, came
            time.sleep(0.1)

    S3.create_bucket(Bucket="site")
    for key in ("open/a", "closed"):
        S3.put_object(Bucket="site", Key=key, Body=b"x")
    S3.put_bucket_policy(**allow(["s3:GetObject", "s3:ListBucket"], "site", "site/*"))
    expect(200, 200, 200)
    S3.put_bucket_policy(**allow("s3:GetObject", "site/open/*"))
    expect(200, 404, 403)
    S3.put_object(Bucket="site", Key="open/a", ACL="public-read")
    assert code(S3.put_object, Bucket="site", Key="closed", ACL="public-read") == "NotImplemented"
    assert code(S3.put_bucket_policy, **allow("s3:PutObject", "site/*")) == "NotImplemented"
    assert "site/open/*" in S3.get_bucket_policy(Bucket="site")["Policy"]
    S3.delete_bucket_policy(Bucket="site")
    expect(404, 404, 404)
    S3.put_bucket_policy(**allow("s3:GetObject", "site/*"))
    S3.delete_objects(Bucket="site", Delete={"Objects": [{"Key": "open/a"}, {"Key": "closed"}]})
    S3.delete_bucket(Bucket="site")
    S3.create_bucket(Bucket="site")
    assert code(S3.get_bucket_policy, Bucket="site") == "NoSuchBucketPolicy"


if __name__ == "__main__":
    for name in ("one", "two"):
        S3.create_bucket(Bucket=name)
    for claim in (operations, addressing, copies, refusals, headers, overlaps, presigned, forms, parts, tags, policies):
        if claim.__name__ in sys.argv or len(sys.argv) == 1:
            print(claim.__name__, flush=True)
            claim()

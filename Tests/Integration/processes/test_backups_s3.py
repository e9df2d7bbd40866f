# takes: 110 s
# needs: moto 5.2.5, flask 3.1.3, flask-cors 6.0.5
"""Backups into S3, against moto on loopback. moto checks the signatures, and the rights that the guide names.

The nodes get no variable of AWS from outside, and the metadata service is turned off.
"""

import base64
import contextlib
import hashlib
import http.client
import http.server
import itertools
import json
import os
import sys
import threading
import uuid

import boto3
import pages
import pytest
from backups import last, metrics, number, schedule, status, wait_for_failure, wait_for_more
from harness import OPEN, PRODUCTION, SERAI, Cluster, Process, eventually, free_port, request, run
from harness.waiting import SECONDS
from terminal import Terminal

PAGE = pages.read("docs/guides/backups.md")


class Moto:
    def __init__(self, folder):
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        words = [sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", self.port]
        self.process = Process(words, folder / "moto.log")
        eventually(lambda: request(self.url + "/moto-api/").ok, seconds=120)
        keys = {"aws_access_key_id": "none", "aws_secret_access_key": "none", "region_name": "us-east-1"}
        self.s3, iam = (boto3.client(name, endpoint_url=self.url, **keys) for name in ("s3", "iam"))
        rights = [span for span in PAGE.spans if span.startswith("s3:") and "/" not in span]
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": rights, "Resource": "*"}]}
        iam.create_user(UserName="serai")
        iam.put_user_policy(UserName="serai", PolicyName="backups", PolicyDocument=json.dumps(policy))
        key = iam.create_access_key(UserName="serai")["AccessKey"]
        self.id, self.secret = key["AccessKeyId"], key["SecretAccessKey"]

    @contextlib.contextmanager
    def checking(self):
        assert request(self.url + "/moto-api/reset-auth", "POST", "0").ok
        try:
            yield
        finally:
            assert request(self.url + "/moto-api/reset-auth", "POST", "inf").ok

    def storage(self, bucket="", **more):
        """The block `aws_storage` for a new bucket."""
        bucket = bucket or uuid.uuid4().hex
        self.s3.create_bucket(Bucket=bucket)
        keys = {"access_key_id": self.id, "secret_access_key": self.secret}
        return {"s3_bucket": bucket, "s3_endpoint": self.url, **keys, **more}

    def keys(self, storage):
        return [one["Key"] for one in self.s3.list_objects_v2(Bucket=storage["s3_bucket"]).get("Contents", [])]


def md5(body):
    return base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()


class Relay(http.server.BaseHTTPRequestHandler):
    """Stands before moto, and has the fault that `server.fault` names."""

    def relay(self):
        fault, body = self.server.fault, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        is_object, self.server.signature = "?" not in self.path, self.headers["Authorization"]
        if fault == "silent":
            self.server.waiting.set()
            self.server.ended.wait(120)
            return
        code, answer, headers = 200, b"", {}
        if body:
            self.server.checksums.add(self.headers["Content-MD5"] == md5(body))
        if fault == "repeats":
            code, answer = 403, f"<Error><Code>No</Code><Message>{self.headers}</Message></Error>".encode()
        elif fault == "stumbles" and (turn := next(self.server.turns)) % 2 == 0:
            code, name = [(500, "InternalError"), (503, "SlowDown"), (400, "RequestTimeout")][turn // 2 % 3]
            answer = f"<Error><Code>{name}</Code></Error>".encode()
        elif fault == "struggles" and (turn := next(self.server.turns)) < 6:
            code, headers = (503, {"Retry-After": "1"}) if turn else (408, {})
            answer = b"<Error><Code>SlowDown</Code></Error>" if turn else b""
        elif fault in ("keeps", "damages") and self.command == "DELETE":
            code = 503
        elif not (fault == "forgets" and self.command == "PUT"):
            if fault == "damages" and self.command == "PUT":
                body = body[:500] + bytes([body[500] ^ 1]) + body[501:]
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.behind, timeout=60)) as moto:
                moto.request(self.command, self.path, body, dict(self.headers))
                response = moto.getresponse()
                code, answer = response.status, response.read()
                headers = {name: response.getheader(name, "") for name in ("ETag", "Content-Range")}
            if "partNumber" in self.path:
                self.server.parts.append(len(body))
        if fault == "stale" and self.command == "GET" and is_object:
            answer = self.server.first
        elif self.command == "PUT" and is_object and not self.server.first:
            self.server.first = body
        self.send_response(code)
        self.send_header("Content-Length", str(len(answer)))
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        if fault == "cuts" and self.command == "GET" and is_object:
            self.server.ranges.append(self.headers["Range"])
            answer = answer[:400_000]
        self.wfile.write(answer[:30_000] if fault == "struggles" else answer)
        if fault == "struggles" and turn == 6:
            self.server.ended.wait(3600)

    do_GET = do_PUT = do_POST = do_DELETE = relay

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def moto(tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith(("AWS_", "ECS_"))]:
            patch.delenv(name)
        patch.setenv("HOME", str(home))
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        made = Moto(home)
        patch.setenv("AWS_ENDPOINT_URL", made.url)
        yield made
        made.process.kill()


@pytest.fixture
def relay(moto):
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Relay) as server:
        server.behind, server.fault, server.first = moto.port, "", b""
        server.checksums, server.turns, server.parts, server.ranges = set(), itertools.count(), [], []
        server.waiting, server.ended = threading.Event(), threading.Event()
        server.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.ended.set()
        server.shutdown()


def test_a_cluster_comes_back_from_s3_with_the_commands_of_the_guide(folder, moto, monkeypatch):
    moto.storage("example-backups")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", moto.id)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", moto.secret)
    (folder / "etc").mkdir()
    block = 'snapshot_agent {{\nsnapshot {{\ninterval = "1s"\nretain = 2\n}}\n{}}}'
    (folder / "etc/backups.hcl").write_text(block.format(PAGE.block("aws_storage {").code))
    cluster = Cluster(folder, PRODUCTION.sized(1, 1))
    server = cluster.any_server()
    server.program = ["sh", "-c", f'exec "$0" "$@" -config-dir {folder}/etc', SERAI]
    with cluster:
        token = cluster.token('key "kept" { policy = "read" }')
        server.put("/v1/kv/kept", 1)
        wait_for_more(server, 3)
        server.wipe()

        listing, restoring = PAGE.block("-config-dir").replacing({"/etc/serai.d": folder / "etc"}).lines
        with Terminal.at(server, folder / "terminal") as terminal:
            names = [line.rpartition("/")[2] for line in terminal.run(listing).splitlines()[1:]]
            assert [f"serai/{name}" for name in names] == moto.keys({"s3_bucket": "example-backups"})
            assert 2 <= len(names) <= 3
            cluster.expect("ACL not found")
            server.start()
            eventually(lambda: server.get("/v1/acl/token/self"))
            assert terminal.run(restoring.replace("NAME", names[-1])) == "Restored snapshot\n"
        eventually(lambda: cluster.agent().get("/v1/kv/kept?raw", token=token) == 1, seconds=60)

        missing = server.serai("snapshot", "restore", "s3://example-backups/serai/none.snap", check=False)
        assert missing.returncode == 1 and "snapshot list" in missing.stderr


def test_requests_are_signed_and_large_backups_go_in_parts(folder, moto):
    storage = moto.storage(s3_key_prefix="/a b/ü+&/", s3_server_side_encryption=True)
    with Cluster(folder, OPEN, {"log_level": "debug"}) as cluster:
        server = cluster.any_server()
        for count in range(20):
            server.put(f"/v1/kv/{count}", os.urandom(500_000))
        with moto.checking():
            server.config |= schedule("1h", aws_storage=storage | {"secret_access_key": "wrong"})
            server.reload()
            cluster.expect("scheduled backup has failed")
            wait_for_failure(server, "SignatureDoesNotMatch")
            server.config |= schedule("1h", aws_storage=storage)
            server.reload()
            wait_for_more(server)
        [key] = moto.keys(storage)
        head = moto.s3.head_object(Bucket=storage["s3_bucket"], Key=key)
        assert key.startswith("a b/ü+&/serai-") and head["ETag"].endswith('-2"')
        assert head["ServerSideEncryption"] == "AES256"

        keys = {"AWS_ACCESS_KEY_ID": moto.id, "AWS_SECRET_ACCESS_KEY": moto.secret}
        listed = run(SERAI, "snapshot", "list", "-format=json", f"s3://{storage['s3_bucket']}/a b/ü+&", env=keys)
        assert [(row["Path"], row["Size"]) for row in json.loads(listed.stdout)] == [
            (f"s3://{storage['s3_bucket']}/{key}", head["ContentLength"])
        ]


def test_a_bucket_with_object_lock_takes_backups(folder, moto):
    moto.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    moto.s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
    storage = moto.storage() | {"s3_bucket": "locked"}
    with Cluster(folder, OPEN, schedule("1s", retain=1, aws_storage=storage)) as cluster:
        wait_for_more(cluster.any_server(), 2)
        eventually(lambda: len(moto.keys(storage)) == 1, pause=0.05)


def test_each_request_is_repeated_after_a_passing_error_and_parts_are_equal(folder, moto, relay):
    storage, relay.fault = moto.storage(s3_endpoint=relay.url), "stumbles"
    with Cluster(folder, OPEN) as cluster:
        server = cluster.any_server()
        for count in range(36):
            server.put(f"/v1/kv/{count}", os.urandom(500_000))
        server.config |= schedule("1h", aws_storage=storage)
        server.reload()
        eventually(lambda: last(server) == 1, seconds=90)
        assert relay.parts[:-1] == [8 << 20] * 2 and not server.logged("has failed")
        path = f"s3://{storage['s3_bucket']}/{moto.keys(storage)[0]}"
        server.serai("snapshot", "restore", "-dry-run", "-config-file", server.folder / "config.json", path)


def test_the_shared_file_names_the_store_and_a_download_goes_on_where_it_was_cut(folder, moto, relay, monkeypatch):
    storage = moto.storage()
    with Cluster(folder, OPEN) as cluster:
        server = cluster.any_server()
        for count in range(2):
            server.put(f"/v1/kv/{count}", os.urandom(500_000))
        server.config |= schedule("1h", aws_storage=storage)
        server.reload()
        wait_for_more(server)
        server.delete("/v1/kv/0")
        (folder / "config").write_text(
            '[profile "b"]\nRegion: eu-west-1\nendpoint_url = http://127.0.0.1:1\nservices = own\n'
            "s3 =\n  region = bad!\n"
            f"aws_access_key_id = {moto.id}\naws_secret_access_key = {moto.secret}\n"
            f"[services own]\ns3 =\n  endpoint_url = {relay.url}\n"
        )
        monkeypatch.delenv("AWS_ENDPOINT_URL")
        monkeypatch.setenv("AWS_CONFIG_FILE", str(folder / "config"))
        monkeypatch.setenv("AWS_PROFILE", "b")
        relay.fault = "cuts"
        server.serai("snapshot", "restore", f"s3://{storage['s3_bucket']}/{moto.keys(storage)[0]}")
        assert server.ask("/v1/kv/0").ok and {"bytes=400000-", "bytes=800000-"} <= set(relay.ranges)
        assert "/eu-west-1/s3/" in relay.signature


def test_a_restore_outlasts_throttling_silence_and_many_cuts(folder, moto, relay):
    storage = moto.storage(s3_endpoint=relay.url)
    with Cluster(folder, OPEN) as cluster:
        server = cluster.any_server()
        server.put("/v1/kv/large", os.urandom(500_000))
        server.config |= schedule("1h", aws_storage=storage)
        server.reload()
        wait_for_more(server)
        path, relay.fault = f"s3://{storage['s3_bucket']}/{moto.keys(storage)[0]}", "struggles"
        server.serai("snapshot", "restore", "-dry-run", "-config-file", server.folder / "config.json", path)
        assert next(relay.turns) > 20


def test_a_store_that_lies_or_hangs_costs_no_backup_and_no_write(folder, moto, relay):
    storage = moto.storage(s3_endpoint=relay.url, session_token="CANARY")
    with Cluster(folder, OPEN, {"log_level": "debug", **schedule("1s", retain=1, aws_storage=storage)}) as cluster:
        server = cluster.any_server()
        wait_for_more(server, 2)
        assert relay.checksums == {True}
        relay.fault = "forgets"
        good = "consul-snapshot/" + wait_for_failure(server, "NoSuchKey")["Last"]["Name"]
        for relay.fault, words in [("stale", "another state"), ("damages", "can't be used"), ("repeats", "<hidden>")]:
            wait_for_failure(server, words)
            assert good in moto.keys(storage) and last(server) == number(good)
        assert server.logged("is unusable, and could not be removed")
        assert metrics(server)["failures"] >= 4 and len(moto.keys(storage)) > 1
        texts = [server.log.read_text(), server.ask("/v1/agent/self").text, str(status(server))]
        assert not [secret for secret in (moto.id, moto.secret, "CANARY") for text in texts if secret in text]

        relay.fault = "keeps"
        eventually(lambda: "503" in status(server)["Last"].get("NotDeleted", ""))
        assert server.logged("old backups could not be deleted") and status(server)["Failures"] == 0
        assert "can't be deleted" in str(server.get("/v1/operator/doctor")["Findings"])
        relay.fault = ""
        eventually(lambda: len(moto.keys(storage)) == 1 and good not in moto.keys(storage), pause=0.05)

        relay.fault = "silent"
        assert relay.waiting.wait(60)
        server.put("/v1/kv/still", "writable")
        server.stop(within=SECONDS)

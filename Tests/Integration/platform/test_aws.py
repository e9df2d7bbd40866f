# takes: 60 s
# needs: moto 5.2.5, flask 3.1.3, flask-cors 6.0.5
"""`retry_join` with `provider=aws`, against moto on loopback. moto checks the rights, and with botocore the signatures.

The nodes get no variable of AWS from outside. Their endpoints are moto's, and the metadata service is turned off or is
the test's own.
"""

import json
import os
import sys
import tarfile
import uuid

import boto3
import pages
import pytest
from harness import OPEN, PRODUCTION, SERAI, Cluster, Process, Workload, eventually, free_port, request, run

PAGE = pages.read("docs/guides/joining.md")
REGION = "eu-west-1"
# moto gives tasks of ECS addresses in 10.0.0.0/8, whatever their subnet is. Nodes must be sent only to loopback.
SERVER = """
import itertools, moto.ecs.models, moto.server
numbers = itertools.count(1)
moto.ecs.models.random_private_ip = lambda: f"127.0.2.{next(numbers)}"
moto.server.main()
"""


class Moto:
    """Checks no request until `check` is called."""

    def __init__(self, folder):
        self.url = f"http://127.0.0.1:{free_port()}"
        words = [sys.executable, "-c", SERVER, "-H", "127.0.0.1", "-p", self.url.rpartition(":")[2]]
        self.process = Process(words, folder / "moto.log", {"MOTO_EC2_LOAD_DEFAULT_AMIS": "false"})
        eventually(lambda: request(self.url + "/moto-api/").ok, seconds=120)
        keys = {"aws_access_key_id": "none", "aws_secret_access_key": "none", "region_name": REGION}
        self.ec2, self.ecs, self.iam, self.sts = (
            boto3.client(name, endpoint_url=self.url, **keys) for name in ("ec2", "ecs", "iam", "sts")
        )
        network = self.ec2.create_vpc(CidrBlock="127.0.0.0/16")["Vpc"]["VpcId"]
        self.ec2.modify_vpc_attribute(VpcId=network, EnableDnsHostnames={"Value": True})
        self.subnet = self.ec2.create_subnet(VpcId=network, CidrBlock="127.0.0.0/16")["Subnet"]["SubnetId"]

    def check(self, is_on=True):
        answer = request(self.url + "/moto-api/reset-auth", "POST", "0" if is_on else "inf")
        assert answer.ok, answer

    def instance(self, address, value="server"):
        tags = [{"ResourceType": "instance", "Tags": [{"Key": "serai", "Value": value}]}]
        made = self.ec2.run_instances(
            ImageId="ami-12345678", MinCount=1, MaxCount=1, SubnetId=self.subnet, PrivateIpAddress=address,
            TagSpecifications=tags,
        )  # fmt: skip
        return made["Instances"][0]["InstanceId"]

    @staticmethod
    def policy(service):
        """The rights that the guide names."""
        rights = [span for span in PAGE.spans if span.startswith(service + ":")]
        return json.dumps(
            {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": rights, "Resource": "*"}]}
        )

    def user(self, service="ec2"):
        name = uuid.uuid4().hex
        self.iam.create_user(UserName=name)
        self.iam.put_user_policy(UserName=name, PolicyName="join", PolicyDocument=self.policy(service))
        key = self.iam.create_access_key(UserName=name)["AccessKey"]
        return key["AccessKeyId"], key["SecretAccessKey"]

    def role(self):
        name = uuid.uuid4().hex
        role = self.iam.create_role(RoleName=name, AssumeRolePolicyDocument="{}")["Role"]["Arn"]
        self.iam.put_role_policy(RoleName=name, PolicyName="join", PolicyDocument=self.policy("ec2"))
        return role

    def item(self, keys, more="tag_value=server"):
        return (
            f'provider=aws region={REGION} tag_key=serai {more} access_key_id={keys[0]} secret_access_key="{keys[1]}"'
        )


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith(("AWS_", "ECS_"))]:
            patch.delenv(name)
        patch.setenv("HOME", str(home))
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        moto = Moto(home)
        patch.setenv("AWS_ENDPOINT_URL", moto.url)
        yield moto
        moto.process.kill()


@pytest.fixture
def moto(running):
    yield running
    running.check(False)
    for reservation in running.ec2.describe_instances()["Reservations"]:
        running.ec2.delete_tags(
            Resources=[one["InstanceId"] for one in reservation["Instances"]], Tags=[{"Key": "serai"}]
        )


def result(folder, item, variables=None):
    """The line in which a new agent says what the item has answered."""
    node = Cluster(folder / uuid.uuid4().hex, OPEN, {"retry_join": [item]}).add("agent")
    process = Process([SERAI, "agent", "-config-file", node.write_config()], node.log, variables)
    try:
        return eventually(lambda: node.logged("retry_join has found") or node.logged("retry_join finds no"))[0]
    finally:
        process.kill()


def start_at(cluster, moto, first):
    for number, server in enumerate(cluster.servers, first):
        server.config |= {"bind_addr": f"127.0.0.{number}", "client_addr": f"127.0.0.{number}"}
    return [moto.instance(server.host) for server in cluster.servers]


def test_a_cluster_forms_by_a_tag_and_finds_its_servers_again(folder, moto):
    keys = moto.user()
    cluster = Cluster(folder, PRODUCTION.sized(3, 1), {"retry_join": [moto.item(keys)], "log_level": "debug"})
    first, agent = start_at(cluster, moto, 21), cluster.agent()
    moto.instance("127.0.0.99", "other")
    moto.check()
    with cluster:
        assert agent.logged("127.0.0.21:8300,127.0.0.22:8300,127.0.0.23:8300") and not agent.logged("127.0.0.99")
        # moto's check is off while this test changes the instances.
        moto.check(False)
        for server in cluster.servers:
            server.kill()
        moto.ec2.stop_instances(InstanceIds=first)
        start_at(cluster, moto, 31)
        moto.check()
        for server in cluster.servers:
            server.start(wait=False)
        eventually(lambda: agent.ask("/v1/kv/a", "PUT", "a", timeout=2).ok, seconds=120)
        assert "127.0.0.21" not in agent.logged("retry_join has found")[-1]

        agent.serai("debug", "-duration=10s", "-interval=5s", f"-output={folder}/bundle")
        with tarfile.open(folder / "bundle.tar.gz") as bundle:
            texts = [bundle.extractfile(file).read().decode(errors="replace") for file in bundle if file.isfile()]
        assert texts
        checked = run(SERAI, "validate", agent.write_config())
        texts += [checked.stdout + checked.stderr]
        texts += [text for node in cluster.nodes for text in (node.log.read_text(), node.ask("/v1/agent/self").text)]
        assert not any(key in text for key in keys for text in texts)


def test_a_wrong_secret_and_a_missing_right_are_named(folder, moto):
    keys, other = moto.user(), moto.user("ecs")
    moto.instance("127.0.0.41", "é a+b")
    moto.check()
    assert "127.0.0.41:8300" in result(folder, moto.item(keys, f'tag_value="é a+b" endpoint={moto.url}'))
    assert "nothing that runs has this tag" in result(folder, moto.item(keys))
    assert "status 401, AuthFailure" in result(folder, moto.item((keys[0], "wrong")))
    assert "status 403" in result(folder, moto.item(other))


def test_each_source_of_credentials_signs(folder, moto):
    """With the item of the guide."""
    item = PAGE.block("provider=aws").code.split('"')[1]
    (name, secret), role = moto.user(), moto.role()
    temporary = moto.sts.assume_role(RoleArn=role, RoleSessionName="join")["Credentials"]
    answer = json.dumps({**temporary, "Token": temporary["SessionToken"]}, default=str)
    (folder / "credentials").write_text(f"[join]\naws_access_key_id = {name}\naws_secret_access_key = {secret}\n")
    (folder / "proof").write_text("a proof")
    moto.instance("127.0.0.42")

    def metadata(asked):
        if (asked.method, asked.path) == ("PUT", "/latest/api/token"):
            return "pass"
        if "pass" not in (asked.headers["X-aws-ec2-metadata-token"], asked.headers["Authorization"]):
            return 401, ""
        return {
            "/latest/dynamic/instance-identity/document": json.dumps({"region": REGION}),
            "/latest/meta-data/iam/security-credentials/": "join",
            "/latest/meta-data/iam/security-credentials/join": answer,
            "/container": answer,
        }.get(asked.path, (404, ""))

    region = {"AWS_REGION": REGION}
    # moto can't check a call without a signature, so it checks none of these.
    web = {"AWS_WEB_IDENTITY_TOKEN_FILE": str(folder / "proof"), "AWS_ROLE_ARN": role}
    assert "127.0.0.42:8300" in result(folder, item, region | web)
    moto.check()
    with Workload(free_port(), metadata) as service:
        own = f"http://127.0.0.1:{service.port}"
        container = {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{own}/container",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN": "pass",
        }
        for variables in [
            region | {"AWS_ACCESS_KEY_ID": name, "AWS_SECRET_ACCESS_KEY": secret},
            region | {"AWS_SHARED_CREDENTIALS_FILE": str(folder / "credentials"), "AWS_PROFILE": "join"},
            region | container,
            {"AWS_EC2_METADATA_DISABLED": "false", "AWS_EC2_METADATA_SERVICE_ENDPOINT": own},
        ]:
            assert "127.0.0.42:8300" in result(folder, item, variables), sorted(variables)
    assert "there are no credentials" in result(folder, item, region)


def test_all_pages_of_instances_are_read(folder, moto):
    for number in range(1, 203):
        moto.instance(f"127.0.1.{number}")
    keys = moto.user()
    moto.check()
    assert "and 194 more" in result(folder, moto.item(keys))


def test_tasks_of_ecs_are_found(folder, moto):
    moto.ecs.create_cluster(clusterName="one")
    container = {"name": "serai", "image": "serai", "memory": 64}
    moto.ecs.register_task_definition(family="serai", networkMode="awsvpc", containerDefinitions=[container])
    group = moto.ec2.create_security_group(GroupName="serai", Description="serai")["GroupId"]

    def task(value):
        made = moto.ecs.run_task(
            cluster="one", taskDefinition="serai", launchType="FARGATE", tags=[{"key": "serai", "value": value}],
            networkConfiguration={"awsvpcConfiguration": {"subnets": [moto.subnet], "securityGroups": [group]}},
        )  # fmt: skip
        details = made["tasks"][0]["attachments"][0]["details"]
        return next(detail["value"] for detail in details if detail["name"] == "privateIPv4Address")

    wanted, other, keys = task("server"), task("other"), moto.user("ecs")
    assert wanted.startswith("127.") and other.startswith("127.")
    moto.check()
    for more in ["", "ecs_cluster=one ecs_family=serai"]:
        found = result(folder, moto.item(keys, f"tag_value=server service=ecs {more}"))
        assert f"{wanted}:8300" in found and f"{other}:8300" not in found

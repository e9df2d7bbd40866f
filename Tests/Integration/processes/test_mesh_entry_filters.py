# takes: 5 s
# needs: envoy
"""The fields of a config entry are the selectors of a filter."""

from urllib.parse import quote


def test_a_filter_selects_by_each_type_of_field(cluster, mesh):
    fields = {
        "Protocol": "http",
        "MutualTLSMode": "permissive",
        "MaxInboundConnections": 7,
        "TransparentProxy": {"DialedDirectly": True},
        "UpstreamConfig": {"Overrides": [{"Name": "db", "ConnectTimeoutMs": 900}]},
        "Meta": {"team": "shop"},
    }
    mesh.write({"Kind": "mesh", "AllowEnablingPermissiveMutualTLS": True})
    mesh.write({"Kind": "service-defaults", "Name": "old", **fields}, {"Kind": "service-defaults", "Name": "new"})
    for text in [
        'MutualTLSMode == "permissive"',
        'Protocol != ""',
        "MaxInboundConnections == 7",
        "TransparentProxy.DialedDirectly == true",
        'UpstreamConfig.Overrides.Name == "db"',
        "team in Meta",
    ]:
        for expression, name in ((text, "old"), (f"not ({text})", "new")):
            found = cluster.agent().get(f"/v1/config/service-defaults?filter={quote(expression)}")
            assert [entry["Name"] for entry in found] == [name], expression


def test_a_private_key_is_no_selector(cluster):
    assert cluster.agent().ask("/v1/config/inline-certificate?filter=Certificate+matches+a").ok
    assert not cluster.agent().ask("/v1/config/inline-certificate?filter=PrivateKey+matches+a").ok

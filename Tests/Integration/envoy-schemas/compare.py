"""compare.py OURS: a FileDescriptorSet against the descriptors of the package xds-protos. Exits 1 when they differ."""
import pathlib
import sys

import envoy
import xds
from google.protobuf import descriptor_pb2

# Not in the package's files: what google.rpc says of a refusal.
BESIDE = {"google.rpc.Status": {"code": 1, "message": 2}}


def official():
    """Every official message, enum and service by full name."""
    import importlib

    found = {}
    for package in (envoy, xds):
        root = pathlib.Path(package.__path__[0])
        for path in sorted(root.rglob("*_pb2.py")):
            module = ".".join([package.__name__, *path.relative_to(root).with_suffix("").parts])
            try:
                file = importlib.import_module(module).DESCRIPTOR
            except ImportError:
                continue
            proto = descriptor_pb2.FileDescriptorProto()
            file.CopyToProto(proto)
            collect(proto, found)
    return found


def collect(file, found):
    def message(prefix, proto):
        name = f"{prefix}.{proto.name}"
        found[name] = proto
        for nested in proto.nested_type:
            message(name, nested)
        for enum in proto.enum_type:
            found[f"{name}.{enum.name}"] = enum

    for proto in file.message_type:
        message(file.package, proto)
    for thing in [*file.enum_type, *file.service]:
        found[f"{file.package}.{thing.name}"] = thing


def shape(message, field):
    """What must be the same, but for the number."""
    choice = message.oneof_decl[field.oneof_index].name if field.HasField("oneof_index") else ""
    return {"type": field.type, "label": field.label, "of": field.type_name, "oneof": choice}


def differences(ours, theirs):
    for name, mine in sorted(ours.items()):
        if name in BESIDE:
            if {field.name: field.number for field in mine.field} != BESIDE[name]:
                yield f"{name}: fields differ"
            continue
        other = theirs.get(name)
        if other is None or type(other) is not type(mine):
            yield f"{name}: there is no such thing"
        elif isinstance(mine, descriptor_pb2.DescriptorProto):
            known = {field.name: field for field in other.field}
            for field in mine.field:
                official_field = known.get(field.name)
                if official_field is None:
                    yield f"{name}.{field.name}: there is no such field"
                elif official_field.number != field.number:
                    yield f"{name}.{field.name}: number {field.number}, officially {official_field.number}"
                elif shape(mine, field) != shape(other, official_field):
                    yield f"{name}.{field.name}: {shape(mine, field)}, officially {shape(other, official_field)}"
        elif isinstance(mine, descriptor_pb2.EnumDescriptorProto):
            if {v.name: v.number for v in mine.value}.items() - {v.name: v.number for v in other.value}.items():
                yield f"{name}: values differ"
        else:
            known = {m.name: m for m in other.method}
            for method in mine.method:
                official_method = known.get(method.name)
                if official_method is None or (official_method.input_type, official_method.output_type) != (
                    method.input_type, method.output_type
                ):
                    yield f"{name}.{method.name}: differs"


files = descriptor_pb2.FileDescriptorSet.FromString(pathlib.Path(sys.argv[1]).read_bytes())
ours = {}
for file in files.file:
    collect(file, ours)
theirs = official()
if len(theirs) < 1000 or len(ours) < 50:
    sys.exit(f"compared too little: {len(ours)} of ours, {len(theirs)} official ones")
found = list(differences(ours, theirs))
print("\n".join(found + [f"envoy schemas: {len(ours)} messages, enums and services, {len(found)} differences"]))
sys.exit(1 if found else 0)

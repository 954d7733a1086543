"""Sends the messages of proto/kv.proto, which expose more stored fields than assentctl does."""

import functools
import subprocess

from google.protobuf import descriptor_pb2, json_format, message_factory

from ..build import TOP
from .hosts import read_local


@functools.cache
def load_message_types():
    command = ["protoc", f"-I{TOP}", "--descriptor_set_out=/dev/stdout", "proto/kv.proto"]
    descriptors = subprocess.run(command, check=True, capture_output=True).stdout
    return message_factory.GetMessages(
        descriptor_pb2.FileDescriptorSet.FromString(descriptors).file
    )


def encode(name, **fields):
    return load_message_types()[f"assent.pb.{name}"](**fields).SerializeToString()


def decode(name, data):
    """Returns a message in protobuf's JSON mapping, in which bytes are base64."""
    message = load_message_types()[f"assent.pb.{name}"].FromString(data)
    return json_format.MessageToDict(message, preserving_proto_field_name=True)


def query(host, **fields):
    """Returns the complete KvAnswer of the store on `host` itself."""
    answer = decode("KvAnswer", read_local(host, "kv", encode("KvQuery", **fields)))
    assert "status" not in answer and "more" not in answer, answer
    return answer

package main

import (
	"bytes"
	"encoding/json"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/client-go/kubernetes/scheme"
)

var protobufSerializer = protobuf.NewSerializer(scheme.Scheme, scheme.Scheme)

// decodeJSON decodes a JSON object into its Go type, and drops the fields that the type does not have.
func decodeJSON(object json.RawMessage) (runtime.Object, error) {
	decoded, _, err := scheme.Codecs.UniversalDeserializer().Decode(object, nil, nil)
	return decoded, err
}

type protobufMessage struct {
	// Bytes is a whole HTTP body: the four magic bytes `k8s\x00`, followed by the envelope that contains the kind and the
	// object.
	Bytes []byte `json:"bytes"`
}

type objectParams struct {
	Object json.RawMessage `json:"object"`
}

func encodeProtobuf(params objectParams) (*protobufMessage, error) {
	object, err := decodeJSON(params.Object)
	if err != nil {
		return nil, err
	}
	var body bytes.Buffer
	err = protobufSerializer.Encode(object, &body)
	return &protobufMessage{body.Bytes()}, err
}

func decodeProtobuf(message protobufMessage) (runtime.Object, error) {
	object, _, err := protobufSerializer.Decode(message.Bytes, nil, nil)
	return object, err
}

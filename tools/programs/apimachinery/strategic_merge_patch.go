package main

import (
	"encoding/json"

	"k8s.io/apimachinery/pkg/runtime/schema"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/client-go/kubernetes/scheme"
)

type kindName struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
}

// mergeRules returns the merge keys and patch strategies that the kind's Go type declares for its lists.
func mergeRules(name kindName) (strategicpatch.LookupPatchMeta, error) {
	object, err := scheme.Scheme.New(schema.FromAPIVersionAndKind(name.APIVersion, name.Kind))
	if err != nil {
		return nil, err
	}
	return strategicpatch.NewPatchMetaFromStruct(object)
}

type patchParams struct {
	kindName
	Original json.RawMessage `json:"original"`
	Patch    json.RawMessage `json:"patch"`
}

// strategicMergePatch applies a strategic merge patch to plain JSON, as kube-apiserver does before it decodes the
// result into the kind's type.
func strategicMergePatch(params patchParams) (any, error) {
	rules, err := mergeRules(params.kindName)
	if err != nil {
		return nil, err
	}
	var original, patch map[string]any
	if err := utiljson.Unmarshal(params.Original, &original); err != nil {
		return nil, err
	}
	if err := utiljson.Unmarshal(params.Patch, &patch); err != nil {
		return nil, err
	}
	return strategicpatch.StrategicMergeMapPatchUsingLookupPatchMeta(original, patch, rules)
}

type differenceParams struct {
	kindName
	Original json.RawMessage `json:"original"`
	Modified json.RawMessage `json:"modified"`
	Current  json.RawMessage `json:"current"`
}

// twoWayMergePatch returns the patch that a client sends after it has edited `original` into `modified`.
func twoWayMergePatch(params differenceParams) (any, error) {
	rules, err := mergeRules(params.kindName)
	if err != nil {
		return nil, err
	}
	patch, err := strategicpatch.CreateTwoWayMergePatchUsingLookupPatchMeta(params.Original, params.Modified, rules)
	return json.RawMessage(patch), err
}

// threeWayMergePatch returns the patch that `kubectl apply` sends. `original` is the last applied object, `modified` is
// the object being applied, and `current` is the live object.
func threeWayMergePatch(params differenceParams) (any, error) {
	rules, err := mergeRules(params.kindName)
	if err != nil {
		return nil, err
	}
	patch, err := strategicpatch.CreateThreeWayMergePatch(params.Original, params.Modified, params.Current, rules, true)
	return json.RawMessage(patch), err
}

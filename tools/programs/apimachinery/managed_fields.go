package main

import (
	"encoding/json"
	"sync"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/client-go/applyconfigurations"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

// typeConverter returns the schemas of all built-in kinds. They are loaded on first use, because loading them is slow.
var typeConverter = sync.OnceValue(func() managedfields.TypeConverter {
	return applyconfigurations.NewTypeConverter(scheme.Scheme)
})

// noDefaults is a defaulter that does nothing, because the defaulting code of built-in kinds is not published as a
// library. A caller that needs defaults must send objects that already have them.
type noDefaults struct{}

func (noDefaults) Default(runtime.Object) {}

type writeParams struct {
	// Live is the stored object. It is absent if the write creates the object.
	Live json.RawMessage `json:"live"`
	// Object is the whole object for an update, or only the applied fields for a server-side apply.
	Object      json.RawMessage `json:"object"`
	Manager     string          `json:"manager"`
	Force       bool            `json:"force"`
	Subresource string          `json:"subresource"`
	// ResetFields are the field paths that writes to this endpoint cannot change, such as ["status"].
	ResetFields [][]string `json:"resetFields"`
}

func fieldManager(kind schema.GroupVersionKind, params writeParams) (*managedfields.FieldManager, error) {
	reset := fieldpath.NewSet()
	for _, names := range params.ResetFields {
		path := fieldpath.Path{}
		for _, name := range names {
			path = append(path, fieldpath.PathElement{FieldName: &name})
		}
		reset.Insert(path)
	}
	version := fieldpath.APIVersion(kind.GroupVersion().String())
	filters := map[fieldpath.APIVersion]fieldpath.Filter{version: fieldpath.NewExcludeSetFilter(reset)}
	return managedfields.NewDefaultFieldManager(
		typeConverter(), scheme.Scheme, noDefaults{}, scheme.Scheme, kind, kind.GroupVersion(), params.Subresource, filters)
}

func liveObject(live json.RawMessage, kind schema.GroupVersionKind) (runtime.Object, error) {
	if len(live) > 0 {
		return decodeJSON(live)
	}
	empty, err := scheme.Scheme.New(kind)
	if err != nil {
		return nil, err
	}
	empty.GetObjectKind().SetGroupVersionKind(kind)
	return empty, nil
}

// apply performs a server-side apply. It returns the resulting object with its managed fields, or the conflict as an
// error.
func apply(params writeParams) (runtime.Object, error) {
	applied := &unstructured.Unstructured{}
	if err := applied.UnmarshalJSON(params.Object); err != nil {
		return nil, err
	}
	kind := applied.GroupVersionKind()
	live, err := liveObject(params.Live, kind)
	if err != nil {
		return nil, err
	}
	manager, err := fieldManager(kind, params)
	if err != nil {
		return nil, err
	}
	return manager.Apply(live, applied, params.Manager, params.Force)
}

// update performs any write other than an apply (create, update or patch). It returns the object with its updated
// managed fields.
func update(params writeParams) (runtime.Object, error) {
	object, err := decodeJSON(params.Object)
	if err != nil {
		return nil, err
	}
	kind := object.GetObjectKind().GroupVersionKind()
	live, err := liveObject(params.Live, kind)
	if err != nil {
		return nil, err
	}
	manager, err := fieldManager(kind, params)
	if err != nil {
		return nil, err
	}
	return manager.Update(live, object, params.Manager)
}

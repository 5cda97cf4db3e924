// This program computes how Kubernetes' API server would respond to a write, without running a server. It uses
// Kubernetes' own defaults, strategies, validation and printers. It reads one JSON request per line from standard
// input, and writes one JSON response per line to standard output.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/apiserver/pkg/util/feature"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/capabilities"
	"k8s.io/kubernetes/pkg/printers"
	printersinternal "k8s.io/kubernetes/pkg/printers/internalversion"
	printerstorage "k8s.io/kubernetes/pkg/printers/storage"
)

const uid = "11111111-2222-3333-4444-555555555555"

type question struct {
	// Object is the object to write. Old is the stored object, if the write is an update.
	Object, Old json.RawMessage
	// Part is the subresource: "status", a key of the map parts, or empty for the main resource.
	Part string
	// Table requests the object's table columns instead of a write.
	Table bool
}

type answer struct {
	Object runtime.Object `json:"object,omitempty"`
	Error  string         `json:"error,omitempty"`
	Causes []string       `json:"causes,omitempty"`
	Table  *metav1.Table  `json:"table,omitempty"`
}

var tables = printerstorage.TableConvertor{TableGenerator: printers.NewTableGenerator().With(printersinternal.AddHandlers)}

func respond(q question) (a answer) {
	defer func() {
		if problem := recover(); problem != nil {
			a = answer{Error: fmt.Sprint("panic: ", problem)}
		}
	}()
	obj, kind, err := decode(q.Object)
	if err != nil {
		return answer{Error: err.Error()}
	}
	known, ok := strategies[kind.Kind]
	if !ok {
		return answer{Error: "no strategy for " + kind.Kind}
	}
	ctx := request.WithRequestInfo(request.WithNamespace(context.Background(), ""),
		&request.RequestInfo{IsResourceRequest: true, APIGroup: kind.Group, APIVersion: kind.Version, Subresource: q.Part})
	if kind.Kind == "PodCertificateRequest" {
		ctx = request.WithUser(ctx, &user.DefaultInfo{Name: "signer"})
	}
	if known.main.NamespaceScoped() {
		ctx = request.WithNamespace(ctx, "default")
	}
	if q.Table {
		return columns(ctx, obj)
	}
	if err := write(ctx, q, known, obj); err != nil {
		return refusal(err)
	}
	made, err := readBack(obj, kind)
	if err != nil {
		return answer{Error: err.Error()}
	}
	return answer{Object: made}
}

func decode(text []byte) (runtime.Object, *schema.GroupVersionKind, error) {
	return legacyscheme.Codecs.UniversalDecoder().Decode(text, nil, nil)
}

func columns(ctx context.Context, obj runtime.Object) answer {
	table, err := tables.ConvertToTable(ctx, obj, nil)
	if err != nil {
		return answer{Error: err.Error()}
	}
	for i := range table.Rows {
		table.Rows[i].Object = runtime.RawExtension{}
	}
	return answer{Table: table}
}

// write changes obj into the object that the API server would store, or returns the error that rejects the write.
func write(ctx context.Context, q question, known entry, obj runtime.Object) error {
	metadata, err := meta.Accessor(obj)
	if err != nil {
		return err
	}
	metadata.SetUID(uid)
	metadata.SetCreationTimestamp(metav1.Unix(1767225600, 0))
	if metadata.GetNamespace() == "" && known.main.NamespaceScoped() {
		metadata.SetNamespace("default")
	}
	if len(q.Old) == 0 {
		return rest.BeforeCreate(known.main, ctx, obj)
	}
	old, _, err := decode(q.Old)
	if err != nil {
		return err
	}
	before, err := meta.Accessor(old)
	if err != nil {
		return err
	}
	metadata.SetResourceVersion("1")
	before.SetResourceVersion("1")
	strategy := known.main.(rest.RESTUpdateStrategy)
	if q.Part == "status" {
		strategy = known.status
	} else if q.Part != "" {
		strategy = parts[q.Part]
	}
	return rest.BeforeUpdate(strategy, ctx, obj, old)
}

func refusal(err error) answer {
	a := answer{Error: err.Error()}
	var status apierrors.APIStatus
	if errors.As(err, &status) && status.Status().Details != nil {
		for _, cause := range status.Status().Details.Causes {
			a.Causes = append(a.Causes, cause.Field+": "+cause.Message)
		}
	}
	return a
}

// readBack returns the object as a later request would read it. Defaults are applied again when an object is decoded
// from storage.
func readBack(obj runtime.Object, kind *schema.GroupVersionKind) (runtime.Object, error) {
	written, err := versioned(obj, kind)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(written)
	if err != nil {
		return nil, err
	}
	read, _, err := decode(text)
	if err != nil {
		return nil, err
	}
	return versioned(read, kind)
}

func versioned(obj runtime.Object, kind *schema.GroupVersionKind) (runtime.Object, error) {
	out, err := legacyscheme.Scheme.ConvertToVersion(obj, kind.GroupVersion())
	if err == nil {
		out.GetObjectKind().SetGroupVersionKind(*kind)
	}
	return out, err
}

func main() {
	// Privileged containers are allowed, as they are in most clusters.
	capabilities.Setup(true, 0)
	// Flotilla always has these gates on.
	if err := feature.DefaultMutableFeatureGate.Set("GenericWorkload=true,TopologyAwareWorkloadScheduling=true"); err != nil {
		panic(err)
	}
	questions := json.NewDecoder(bufio.NewReader(os.Stdin))
	answers := json.NewEncoder(os.Stdout)
	answers.SetEscapeHTML(false)
	for {
		var q question
		if err := questions.Decode(&q); err != nil {
			return
		}
		if err := answers.Encode(respond(q)); err != nil {
			panic(err)
		}
	}
}

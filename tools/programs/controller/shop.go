package main

import (
	"fmt"
	"net"
	"strconv"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/conversion"
)

// Shop is the custom resource of these tests in version v2, which is the storage version. The DeepCopy methods, which
// are normally generated, are written by hand in this file.
type Shop struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`
	Spec              ShopSpec   `json:"spec"`
	Status            ShopStatus `json:"status,omitempty"`
}

type ShopSpec struct {
	Host string `json:"host"`
	Port int32  `json:"port"`
}

type ShopStatus struct {
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

type ShopList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Shop `json:"items"`
}

// ShopV1 is a Shop in version v1, in which one field contains both the host and the port.
type ShopV1 struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`
	Spec              ShopV1Spec `json:"spec"`
	Status            ShopStatus `json:"status,omitempty"`
}

type ShopV1Spec struct {
	Endpoint string `json:"endpoint"`
}

const shopGroup = "shops.example.com"

var scheme = runtime.NewScheme()

func init() {
	if err := clientgoscheme.AddToScheme(scheme); err != nil {
		panic(err)
	}
	v1, v2 := schema.GroupVersion{Group: shopGroup, Version: "v1"}, schema.GroupVersion{Group: shopGroup, Version: "v2"}
	scheme.AddKnownTypeWithName(v1.WithKind("Shop"), &ShopV1{})
	scheme.AddKnownTypeWithName(v2.WithKind("Shop"), &Shop{})
	scheme.AddKnownTypeWithName(v2.WithKind("ShopList"), &ShopList{})
	metav1.AddToGroupVersion(scheme, v1)
	metav1.AddToGroupVersion(scheme, v2)
}

func (in ShopStatus) copied() ShopStatus {
	return ShopStatus{Conditions: append([]metav1.Condition(nil), in.Conditions...)}
}

func (in *Shop) DeepCopyObject() runtime.Object {
	out := &Shop{TypeMeta: in.TypeMeta, Spec: in.Spec, Status: in.Status.copied()}
	in.ObjectMeta.DeepCopyInto(&out.ObjectMeta)
	return out
}

func (in *ShopV1) DeepCopyObject() runtime.Object {
	out := &ShopV1{TypeMeta: in.TypeMeta, Spec: in.Spec, Status: in.Status.copied()}
	in.ObjectMeta.DeepCopyInto(&out.ObjectMeta)
	return out
}

func (in *ShopList) DeepCopyObject() runtime.Object {
	out := &ShopList{TypeMeta: in.TypeMeta}
	in.ListMeta.DeepCopyInto(&out.ListMeta)
	for index := range in.Items {
		out.Items = append(out.Items, *in.Items[index].DeepCopyObject().(*Shop))
	}
	return out
}

// Hub marks v2 as the version that all other versions are converted to and from.
func (*Shop) Hub() {}

func (in *ShopV1) ConvertTo(hub conversion.Hub) error {
	out := hub.(*Shop)
	host, text, err := net.SplitHostPort(in.Spec.Endpoint)
	if err != nil {
		return err
	}
	port, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return err
	}
	out.ObjectMeta, out.Status = in.ObjectMeta, in.Status
	out.Spec = ShopSpec{Host: host, Port: int32(port)}
	return nil
}

func (in *ShopV1) ConvertFrom(hub conversion.Hub) error {
	from := hub.(*Shop)
	in.ObjectMeta, in.Status = from.ObjectMeta, from.Status
	in.Spec.Endpoint = net.JoinHostPort(from.Spec.Host, fmt.Sprint(from.Spec.Port))
	return nil
}

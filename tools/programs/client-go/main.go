// Command client-go puts the load of bench/api/client-go.ts on an API server, with client-go's defaults and protobuf.
//
//	client-go KUBECONFIG OPERATION NAMESPACE CONTAINERS COUNT
//
// The operations act on the pods pod-0 to pod-(COUNT-1) of the namespace. Each checks what it receives.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	typed "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

const (
	callsInFlight = 20
	watchers      = 20
	// The number of times that get and list read all pods.
	reads = 5
)

var background = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func expect(what string, found, wanted int) {
	if found != wanted {
		log.Fatalf("%s: %d instead of %d", what, found, wanted)
	}
}

type load struct {
	pods              typed.PodInterface
	containers, count int
}

// each calls the function with the name of every pod.
func (l load) each(call func(name string) *core.Pod) {
	var group sync.WaitGroup
	for first := range callsInFlight {
		group.Go(func() {
			for i := first; i < l.count; i += callsInFlight {
				expect("containers", len(call(fmt.Sprint("pod-", i)).Spec.Containers), l.containers)
			}
		})
	}
	group.Wait()
}

func (l load) create(name string) *core.Pod {
	pod := &core.Pod{ObjectMeta: meta.ObjectMeta{Name: name, Labels: map[string]string{"app": "shop"}}}
	for i := range l.containers {
		container := core.Container{Name: fmt.Sprint("c", i), Image: "shop:1.2.3", Ports: []core.ContainerPort{{ContainerPort: int32(8000 + i)}}}
		container.Resources.Requests = core.ResourceList{"cpu": resource.MustParse("100m"), "memory": resource.MustParse("64Mi")}
		for j := range 2 * l.containers {
			container.Env = append(container.Env, core.EnvVar{Name: fmt.Sprint("SETTING_", j), Value: "the value of " + name})
		}
		pod.Spec.Containers = append(pod.Spec.Containers, container)
	}
	return must(l.pods.Create(background, pod, meta.CreateOptions{}))
}

func (l load) get(name string) *core.Pod {
	return must(l.pods.Get(background, name, meta.GetOptions{}))
}

func (l load) patch(name string) *core.Pod {
	patch := fmt.Appendf(nil, `{"metadata":{"labels":{"writer":"%d"}}}`, os.Getpid())
	return must(l.pods.Patch(background, name, types.StrategicMergePatchType, patch, meta.PatchOptions{}))
}

func (l load) list() *core.PodList {
	list := must(l.pods.List(background, meta.ListOptions{}))
	expect("items", len(list.Items), l.count)
	return list
}

// watch opens the watches, runs the writes, and waits until each watch has an event of this type for every pod.
func (l load) watch(options meta.ListOptions, wanted watch.EventType, write func()) {
	var group sync.WaitGroup
	for range watchers {
		options := options
		events := must(l.pods.Watch(background, options)).ResultChan()
		group.Go(func() {
			for seen := 0; seen < l.count; {
				event, isOpen := <-events
				switch {
				case event.Type == wanted:
					options.ResourceVersion = event.Object.(*core.Pod).ResourceVersion
					seen++
				case !isOpen && wanted == watch.Modified:
					// kube-apiserver ends a watch that falls behind, and an informer resumes it.
					events = must(l.pods.Watch(background, options)).ResultChan()
				default:
					log.Fatalf("event %d: %v", seen, event)
				}
			}
		})
	}
	write()
	group.Wait()
}

func main() {
	config := must(clientcmd.BuildConfigFromFlags("", os.Args[1]))
	config.QPS, config.ContentType = -1, runtime.ContentTypeProtobuf
	l := load{must(typed.NewForConfig(config)).Pods(os.Args[3]), must(strconv.Atoi(os.Args[4])), must(strconv.Atoi(os.Args[5]))}
	switch os.Args[2] {
	case "create":
		l.each(l.create)
	case "get":
		for range reads {
			l.each(l.get)
		}
	case "patch":
		l.each(l.patch)
	case "list":
		for range reads {
			l.list()
		}
	case "watch-start":
		l.watch(meta.ListOptions{}, watch.Added, func() {})
	case "watch-changes":
		now := must(l.pods.List(background, meta.ListOptions{Limit: 1})).ResourceVersion
		l.watch(meta.ListOptions{ResourceVersion: now}, watch.Modified, func() { l.each(l.patch) })
	default:
		log.Fatal("unknown operation ", os.Args[2])
	}
}

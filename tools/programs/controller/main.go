// This program tests controller-runtime against the cluster of $KUBECONFIG. It runs a typical controller, for built-in
// kinds or for a custom resource, and acts as a user who edits the controlled objects. It prints one TAP line for each
// test.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	applycore "k8s.io/client-go/applyconfigurations/core/v1"
	"k8s.io/client-go/util/retry"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

const (
	namespace = "controller"
	// waitLimit is the timeout of every wait. It is long enough to expire only after a real failure.
	waitLimit = 2 * time.Minute
)

var (
	ctx = context.Background()
	key = client.ObjectKey{Namespace: namespace, Name: "shop"}
)

// user is a client that reads directly from the API server, bypassing every cache.
var user client.Client

// replica is one of the managers that compete in the leader election.
type replica struct {
	ctrl.Manager
	stop    context.CancelFunc
	stopped chan error
}

func startReplica() (*replica, error) {
	mgr, err := ctrl.NewManager(ctrl.GetConfigOrDie(), ctrl.Options{
		LeaderElection:                true,
		LeaderElectionID:              manager,
		LeaderElectionNamespace:       namespace,
		LeaderElectionReleaseOnCancel: true,
		Metrics:                       server.Options{BindAddress: "0"},
	})
	if err != nil {
		return nil, err
	}
	byNode := func(pod client.Object) []string { return []string{pod.(*corev1.Pod).Spec.NodeName} }
	if err := mgr.GetFieldIndexer().IndexField(ctx, &corev1.Pod{}, "spec.nodeName", byNode); err != nil {
		return nil, err
	}
	if err := new(reconciler).setUp(mgr); err != nil {
		return nil, err
	}
	running, stop := context.WithCancel(ctx)
	started := &replica{Manager: mgr, stop: stop, stopped: make(chan error, 1)}
	go func() { started.stopped <- mgr.Start(running) }()
	return started, nil
}

// until polls a condition until it is true. It returns an error if the condition returns one, or if waitLimit expires.
func until(what string, condition func() (bool, error)) error {
	for deadline := time.Now().Add(waitLimit); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if holds, err := condition(); err != nil || holds {
			return err
		}
	}
	return fmt.Errorf("waited in vain until %s", what)
}

func (r *replica) untilElected() error {
	select {
	case <-r.Elected():
		return nil
	case err := <-r.stopped:
		return fmt.Errorf("the manager ended: %w", err)
	case <-time.After(waitLimit):
		return errors.New("the manager was not elected")
	}
}

// leader returns the holder of the Lease that the managers use for leader election.
func leader() (string, error) {
	var lease coordinationv1.Lease
	err := user.Get(ctx, client.ObjectKey{Namespace: namespace, Name: manager}, &lease)
	return ptr.Deref(lease.Spec.HolderIdentity, ""), err
}

func isServed() error {
	class, path := ingressClass, networkingv1.PathTypePrefix
	backend := networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{
		Name: "shop", Port: networkingv1.ServiceBackendPort{Number: 80}}}
	ingress := networkingv1.Ingress{
		ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name},
		Spec: networkingv1.IngressSpec{IngressClassName: &class, Rules: []networkingv1.IngressRule{{
			Host: "shop.example.com",
			IngressRuleValue: networkingv1.IngressRuleValue{HTTP: &networkingv1.HTTPIngressRuleValue{
				Paths: []networkingv1.HTTPIngressPath{{Path: "/", PathType: &path, Backend: backend}}}},
		}}},
	}
	if err := user.Create(ctx, &ingress); err != nil {
		return err
	}
	if err := until("the Ingress has an address", func() (bool, error) {
		err := user.Get(ctx, key, &ingress)
		return len(ingress.Status.LoadBalancer.Ingress) == 1, err
	}); err != nil {
		return err
	}
	var deployment appsv1.Deployment
	if err := user.Get(ctx, key, &deployment); err != nil {
		return err
	}
	if !metav1.IsControlledBy(&deployment, &ingress) {
		return errors.New("the Deployment does not belong to the Ingress")
	}
	return until("an event tells of it", func() (bool, error) {
		var events eventsv1.EventList
		err := user.List(ctx, &events, client.InNamespace(namespace))
		for _, event := range events.Items {
			if event.Reason == "Served" && event.Regarding.UID == ingress.UID && event.Related.UID == deployment.UID {
				return true, nil
			}
		}
		return false, err
	})
}

func isRestored() error {
	var settings corev1.ConfigMap
	if err := user.Get(ctx, key, &settings); err != nil {
		return err
	}
	old := settings.UID
	if err := user.Delete(ctx, &settings, client.Preconditions{UID: &old}); err != nil {
		return err
	}
	if err := until("the ConfigMap is back", func() (bool, error) {
		err := user.Get(ctx, key, &settings)
		return err == nil && settings.UID != old, client.IgnoreNotFound(err)
	}); err != nil {
		return err
	}
	replicas := int32(0)
	if err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		var deployment appsv1.Deployment
		if err := user.Get(ctx, key, &deployment); err != nil {
			return err
		}
		deployment.Spec.Replicas = &replicas
		return user.Update(ctx, &deployment)
	}); err != nil {
		return err
	}
	return until("the Deployment has its replica again", func() (bool, error) {
		var deployment appsv1.Deployment
		err := user.Get(ctx, key, &deployment)
		return *deployment.Spec.Replicas == 1, err
	})
}

// isCached waits until the Ingress' pod can be found in the manager's cache, using an index that only the cache has.
func isCached(r *replica) error {
	var nodes corev1.NodeList
	if err := r.GetClient().List(ctx, &nodes); err != nil {
		return err
	}
	return until("the cache has the pod under its node", func() (bool, error) {
		var pods corev1.PodList
		byNode := client.MatchingFields{"spec.nodeName": nodes.Items[0].Name}
		err := r.GetClient().List(ctx, &pods, client.InNamespace(namespace), byNode, client.MatchingLabels{"ingress": key.Name})
		return len(pods.Items) > 0, err
	})
}

func areErrors() error {
	settings := corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name}}
	if err := user.Create(ctx, &settings); !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("created twice: %w", err)
	}
	settings.ResourceVersion = "1"
	if err := user.Update(ctx, &settings); !apierrors.IsConflict(err) {
		return fmt.Errorf("updated from an old version: %w", err)
	}
	taken := applycore.ConfigMap(key.Name, key.Namespace).WithData(map[string]string{"host": "other.example.com"})
	err := user.Apply(ctx, taken, client.FieldOwner("user"))
	if !apierrors.HasStatusCause(err, metav1.CauseTypeFieldManagerConflict) {
		return fmt.Errorf("another manager's field was applied: %w", err)
	}
	settings.Name = "No_Name"
	settings.ResourceVersion = ""
	if err := user.Create(ctx, &settings, client.DryRunAll); !apierrors.IsInvalid(err) {
		return fmt.Errorf("created with a bad name: %w", err)
	}
	return nil
}

func isHandedOver(first, second *replica) error {
	before, err := leader()
	if err != nil {
		return err
	}
	first.stop()
	if err := <-first.stopped; err != nil {
		return err
	}
	if err := second.untilElected(); err != nil {
		return err
	}
	after, err := leader()
	if before == "" || after == "" || before == after {
		return fmt.Errorf("the lease was held by %q, and then by %q", before, after)
	}
	return err
}

func isReleased() error {
	var ingress networkingv1.Ingress
	if err := user.Get(ctx, key, &ingress); err != nil {
		return err
	}
	if err := user.Delete(ctx, &ingress, client.PropagationPolicy(metav1.DeletePropagationForeground)); err != nil {
		return err
	}
	return until("nothing of it is left", func() (bool, error) {
		for _, kind := range []client.Object{&networkingv1.Ingress{}, &appsv1.Deployment{}, &corev1.ConfigMap{}} {
			if err := user.Get(ctx, key, kind); !apierrors.IsNotFound(err) {
				return false, err
			}
		}
		return true, nil
	})
}

// controllerTests returns the tests of a controller for built-in kinds.
func controllerTests() []test {
	var first, second *replica
	return []test{
		{"a manager is elected by a lease", func() (err error) {
			if err = user.Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace}}); err != nil {
				return err
			}
			if first, err = startReplica(); err != nil {
				return err
			}
			return first.untilElected()
		}},
		{"an Ingress is served by what its controller applies; status and event tell of it", isServed},
		{"what is deleted or changed behind the controller's back is restored", isRestored},
		{"the cache is asked by an index", func() error { return isCached(first) }},
		{"what the server refuses is an error of its kind", areErrors},
		{"the next manager leads when the first one stops", func() (err error) {
			if second, err = startReplica(); err != nil {
				return err
			}
			return isHandedOver(first, second)
		}},
		{"a deleted Ingress waits for its finalizer, and takes along what it owns", isReleased},
	}
}

func main() {
	var err error
	if user, err = client.New(ctrl.GetConfigOrDie(), client.Options{Scheme: scheme}); err != nil {
		panic(err)
	}
	// If the path of a CustomResourceDefinition is given as an argument, the operator tests run instead of the controller
	// tests.
	if len(os.Args) > 1 {
		report(operatorTests(os.Args[1]))
	} else {
		report(controllerTests())
	}
}

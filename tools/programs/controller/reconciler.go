package main

import (
	"context"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	applyapps "k8s.io/client-go/applyconfigurations/apps/v1"
	applycore "k8s.io/client-go/applyconfigurations/core/v1"
	applymeta "k8s.io/client-go/applyconfigurations/meta/v1"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/recorder"
)

const (
	manager      = "demo-ingress"
	ingressClass = "demo"
	finalizer    = "example.com/demo-ingress"
)

// reconciler creates a Deployment and a ConfigMap of settings for each Ingress of its class, and writes the address
// into the status of the Ingress.
type reconciler struct {
	client.Client
	events recorder.EventRecorder
}

func (r *reconciler) setUp(mgr ctrl.Manager) error {
	r.Client = mgr.GetClient()
	r.events = mgr.GetEventRecorder(manager)
	return ctrl.NewControllerManagedBy(mgr).
		For(&networkingv1.Ingress{}).
		Owns(&appsv1.Deployment{}).
		Owns(&corev1.ConfigMap{}, builder.OnlyMetadata).
		// Name validation is skipped because a second manager in the same process has a controller of the same name.
		WithOptions(controller.Options{SkipNameValidation: ptr.To(true)}).
		Complete(r)
}

func (r *reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	var ingress networkingv1.Ingress
	if err := r.Get(ctx, request.NamespacedName, &ingress); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if ptr.Deref(ingress.Spec.IngressClassName, "") != ingressClass {
		return ctrl.Result{}, nil
	}
	if !ingress.DeletionTimestamp.IsZero() {
		if !controllerutil.RemoveFinalizer(&ingress, finalizer) {
			return ctrl.Result{}, nil
		}
		r.events.Eventf(&ingress, nil, corev1.EventTypeNormal, "Released", "Release", "%s is free again", hostOf(&ingress))
		return ctrl.Result{}, r.Update(ctx, &ingress)
	}
	if controllerutil.AddFinalizer(&ingress, finalizer) {
		if err := r.Update(ctx, &ingress); err != nil {
			return ctrl.Result{}, err
		}
	}
	if err := r.applyOwned(ctx, &ingress); err != nil {
		return ctrl.Result{}, err
	}
	return ctrl.Result{}, r.writeStatus(ctx, &ingress)
}

func hostOf(ingress *networkingv1.Ingress) string {
	return ingress.Spec.Rules[0].Host
}

func (r *reconciler) applyOwned(ctx context.Context, ingress *networkingv1.Ingress) error {
	owner := applymeta.OwnerReference().
		WithAPIVersion("networking.k8s.io/v1").WithKind("Ingress").WithName(ingress.Name).WithUID(ingress.UID).
		WithController(true).WithBlockOwnerDeletion(true)
	settings := applycore.ConfigMap(ingress.Name, ingress.Namespace).WithOwnerReferences(owner).
		WithData(map[string]string{"host": hostOf(ingress)})
	labels := map[string]string{"ingress": ingress.Name}
	host := applycore.EnvVar().WithName("HOST").WithValueFrom(applycore.EnvVarSource().
		WithConfigMapKeyRef(applycore.ConfigMapKeySelector().WithName(ingress.Name).WithKey("host")))
	server := applycore.Container().WithName("server").WithImage("none").
		WithCommand("node", "-e", "setInterval(() => {}, 1000)").WithEnv(host)
	deployment := applyapps.Deployment(ingress.Name, ingress.Namespace).WithOwnerReferences(owner).
		WithSpec(applyapps.DeploymentSpec().WithReplicas(1).
			WithSelector(applymeta.LabelSelector().WithMatchLabels(labels)).
			WithTemplate(applycore.PodTemplateSpec().WithLabels(labels).
				WithSpec(applycore.PodSpec().WithContainers(server))))
	if err := r.Apply(ctx, settings, client.FieldOwner(manager), client.ForceOwnership); err != nil {
		return fmt.Errorf("applying the settings: %w", err)
	}
	return r.Apply(ctx, deployment, client.FieldOwner(manager), client.ForceOwnership)
}

func (r *reconciler) writeStatus(ctx context.Context, ingress *networkingv1.Ingress) error {
	var deployment appsv1.Deployment
	if err := r.Get(ctx, client.ObjectKeyFromObject(ingress), &deployment); err != nil {
		// The Deployment may not be in the cache yet. Its arrival in the cache triggers another reconcile.
		return client.IgnoreNotFound(err)
	}
	if deployment.Status.AvailableReplicas == 0 || len(ingress.Status.LoadBalancer.Ingress) > 0 {
		return nil
	}
	before := ingress.DeepCopy()
	ingress.Status.LoadBalancer.Ingress = []networkingv1.IngressLoadBalancerIngress{{Hostname: hostOf(ingress)}}
	if err := r.Status().Patch(ctx, ingress, client.MergeFrom(before)); err != nil {
		return err
	}
	r.events.Eventf(ingress, &deployment, corev1.EventTypeNormal, "Served", "Serve", "%s is served", hostOf(ingress))
	return nil
}

package main

import (
	"context"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
)

const shopFinalizer = shopGroup + "/closing"

// shopReconciler creates a Deployment and a ConfigMap of settings for each Shop.
type shopReconciler struct {
	client.Client
	// closed receives the name of each Shop that is finalized.
	closed chan<- string
}

func (r *shopReconciler) setUp(mgr ctrl.Manager) error {
	r.Client = mgr.GetClient()
	return ctrl.NewControllerManagedBy(mgr).
		For(&Shop{}).
		Owns(&appsv1.Deployment{}).
		Owns(&corev1.ConfigMap{}).
		Complete(r)
}

func (r *shopReconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	var shop Shop
	if err := r.Get(ctx, request.NamespacedName, &shop); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if !shop.DeletionTimestamp.IsZero() {
		if !controllerutil.RemoveFinalizer(&shop, shopFinalizer) {
			return ctrl.Result{}, nil
		}
		if err := r.Update(ctx, &shop); err != nil {
			return ctrl.Result{}, client.IgnoreNotFound(err)
		}
		r.closed <- shop.Name
		return ctrl.Result{}, nil
	}
	if controllerutil.AddFinalizer(&shop, shopFinalizer) {
		if err := r.Update(ctx, &shop); err != nil {
			return ctrl.Result{}, err
		}
	}
	deployment, err := r.keepOwned(ctx, &shop)
	if err != nil {
		return ctrl.Result{}, err
	}
	ready := metav1.Condition{Type: "Ready", Status: metav1.ConditionFalse, Reason: "Starting", ObservedGeneration: shop.Generation}
	if deployment.Status.AvailableReplicas > 0 {
		ready.Status, ready.Reason = metav1.ConditionTrue, "Available"
	}
	if !meta.SetStatusCondition(&shop.Status.Conditions, ready) {
		return ctrl.Result{}, nil
	}
	return ctrl.Result{}, r.Status().Update(ctx, &shop)
}

func (r *shopReconciler) keepOwned(ctx context.Context, shop *Shop) (*appsv1.Deployment, error) {
	place := metav1.ObjectMeta{Namespace: shop.Namespace, Name: shop.Name}
	settings := &corev1.ConfigMap{ObjectMeta: place}
	if _, err := controllerutil.CreateOrUpdate(ctx, r, settings, func() error {
		settings.Data = map[string]string{"endpoint": fmt.Sprintf("%s:%d", shop.Spec.Host, shop.Spec.Port)}
		return controllerutil.SetControllerReference(shop, settings, r.Scheme())
	}); err != nil {
		return nil, fmt.Errorf("keeping the settings: %w", err)
	}
	deployment := &appsv1.Deployment{ObjectMeta: place}
	_, err := controllerutil.CreateOrUpdate(ctx, r, deployment, func() error {
		labels := map[string]string{"shop": shop.Name}
		deployment.Spec.Selector = &metav1.LabelSelector{MatchLabels: labels}
		deployment.Spec.Template.Labels = labels
		containers := &deployment.Spec.Template.Spec.Containers
		if len(*containers) == 0 {
			*containers = []corev1.Container{{Name: "server"}}
		}
		(*containers)[0].Image = "none"
		(*containers)[0].Command = []string{"node", "-e", "setInterval(() => {}, 1000)"}
		return controllerutil.SetControllerReference(shop, deployment, r.Scheme())
	})
	return deployment, err
}

package main

import (
	"context"
	"errors"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
)

var shopKey = client.ObjectKey{Namespace: "default", Name: "corner"}

// operator is a manager with a controller and a conversion webhook, in an environment that envtest has set up.
type operator struct {
	environment *envtest.Environment
	closed      chan string
	stop        context.CancelFunc
	stopped     chan error
}

// start installs the CustomResourceDefinition, with the address of the conversion webhook, on the existing cluster that
// envtest uses when $USE_EXISTING_CLUSTER is set.
func (o *operator) start(definition string) error {
	o.environment = &envtest.Environment{
		Scheme:                scheme,
		CRDDirectoryPaths:     []string{definition},
		ErrorIfCRDPathMissing: true,
		CRDInstallOptions:     envtest.CRDInstallOptions{CleanUpAfterUse: true, MaxTime: waitLimit},
	}
	config, err := o.environment.Start()
	if err != nil {
		return err
	}
	hooks := o.environment.WebhookInstallOptions
	mgr, err := ctrl.NewManager(config, ctrl.Options{
		Scheme:  scheme,
		Metrics: server.Options{BindAddress: "0"},
		WebhookServer: webhook.NewServer(webhook.Options{
			Host: hooks.LocalServingHost, Port: hooks.LocalServingPort, CertDir: hooks.LocalServingCertDir}),
	})
	if err != nil {
		return err
	}
	if err := ctrl.NewWebhookManagedBy(mgr, &Shop{}).Complete(); err != nil {
		return err
	}
	o.closed = make(chan string, 1)
	if err := (&shopReconciler{closed: o.closed}).setUp(mgr); err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	o.stop, o.stopped = stop, make(chan error, 1)
	go func() { o.stopped <- mgr.Start(running) }()
	return until("the webhook listens", func() (bool, error) {
		return mgr.GetWebhookServer().StartedChecker()(nil) == nil, nil
	})
}

func (o *operator) end() error {
	o.stop()
	if err := <-o.stopped; err != nil {
		return err
	}
	if err := o.environment.Stop(); err != nil {
		return err
	}
	return until("the kind is not served any more", func() (bool, error) {
		err := user.Get(ctx, shopKey, &Shop{})
		return meta.IsNoMatchError(err) || apierrors.IsNotFound(err), nil
	})
}

func isOpened() error {
	old := ShopV1{ObjectMeta: metav1.ObjectMeta{Namespace: shopKey.Namespace, Name: shopKey.Name}}
	old.Spec.Endpoint = "shop.example.com:8080"
	if err := user.Create(ctx, &old); err != nil {
		return err
	}
	return until("the Shop is ready", func() (bool, error) {
		err := user.Get(ctx, shopKey, &old)
		return meta.IsStatusConditionTrue(old.Status.Conditions, "Ready"), err
	})
}

func isTheSameInBoth() error {
	var shop Shop
	if err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		if err := user.Get(ctx, shopKey, &shop); err != nil {
			return err
		}
		if shop.Spec.Host != "shop.example.com" {
			return fmt.Errorf("the host is %q", shop.Spec.Host)
		}
		shop.Spec.Port = 9090
		return user.Update(ctx, &shop)
	}); err != nil {
		return err
	}
	var old ShopV1
	if err := user.Get(ctx, shopKey, &old); err != nil {
		return err
	}
	if old.Spec.Endpoint != "shop.example.com:9090" {
		return fmt.Errorf("the endpoint is %q", old.Spec.Endpoint)
	}
	return until("the settings follow", func() (bool, error) {
		var settings corev1.ConfigMap
		err := user.Get(ctx, shopKey, &settings)
		return settings.Data["endpoint"] == old.Spec.Endpoint, err
	})
}

func isRuled() error {
	for _, change := range []string{`{"spec":{"host":"elsewhere.example.com"}}`, `{"spec":{"port":0}}`} {
		shop := Shop{ObjectMeta: metav1.ObjectMeta{Namespace: shopKey.Namespace, Name: shopKey.Name}}
		err := user.Patch(ctx, &shop, client.RawPatch("application/merge-patch+json", []byte(change)))
		if !apierrors.IsInvalid(err) {
			return fmt.Errorf("changed by %s: %w", change, err)
		}
	}
	return nil
}

func (o *operator) isClosed() error {
	var shop Shop
	if err := user.Get(ctx, shopKey, &shop); err != nil {
		return err
	}
	if err := user.Delete(ctx, &shop); err != nil {
		return err
	}
	if name := <-o.closed; name != shopKey.Name {
		return errors.New("another shop was closed: " + name)
	}
	return until("nothing of it is left", func() (bool, error) {
		for _, object := range []client.Object{&Shop{}, &appsv1.Deployment{}, &corev1.ConfigMap{}} {
			if err := user.Get(ctx, shopKey, object); !apierrors.IsNotFound(err) {
				return false, err
			}
		}
		return true, nil
	})
}

// operatorTests returns the tests of an operator whose custom resource has two versions.
func operatorTests(definition string) []test {
	var shops operator
	return []test{
		{"envtest installs the definition on a running cluster", func() error { return shops.start(definition) }},
		{"a Shop of the old version is served by what its operator owns, and its status tells so", isOpened},
		{"a change in one version shows in the other", isTheSameInBoth},
		{"schema and rules hold for every writer", isRuled},
		{"a deleted Shop waits for its finalizer, and takes along what it owns", shops.isClosed},
		{"envtest takes the definition away", shops.end},
	}
}

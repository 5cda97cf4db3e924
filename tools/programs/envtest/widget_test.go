package envtest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/scheme"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

var (
	ctx  = context.Background()
	user client.Client
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func TestMain(m *testing.M) {
	addToScheme(scheme.Scheme)
	environment := &envtest.Environment{
		CRDDirectoryPaths:        []string{filepath.Join("config", "crd")},
		ErrorIfCRDPathMissing:    true,
		AttachControlPlaneOutput: os.Getenv("VERBOSE") != "",
	}
	begin := time.Now()
	config, err := environment.Start()
	must(err)
	// bench/envtest.ts parses this line of output to measure the startup time.
	fmt.Printf("# started after %d ms\n", time.Since(begin).Milliseconds())
	user, err = client.New(config, client.Options{})
	must(err)
	mgr, err := ctrl.NewManager(config, ctrl.Options{Metrics: server.Options{BindAddress: "0"}})
	must(err)
	must((&reconciler{mgr.GetClient()}).setUp(mgr))
	running, stop := context.WithCancel(ctx)
	stopped := make(chan error, 1)
	go func() { stopped <- mgr.Start(running) }()
	code := m.Run()
	stop()
	must(<-stopped)
	must(environment.Stop())
	os.Exit(code)
}

func eventually(t *testing.T, what string, condition func() (bool, error)) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		holds, err := condition()
		if err != nil {
			t.Fatal(err)
		}
		if holds {
			return
		}
	}
	t.Fatalf("waited in vain until %s", what)
}

func newNamespace(t *testing.T) string {
	t.Helper()
	namespace := corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "test-"}}
	if err := user.Create(ctx, &namespace); err != nil {
		t.Fatal(err)
	}
	return namespace.Name
}

func newWidget(t *testing.T) (client.ObjectKey, *appsv1.Deployment) {
	t.Helper()
	key := client.ObjectKey{Namespace: newNamespace(t), Name: "one"}
	widget := Widget{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name}, Spec: WidgetSpec{Replicas: 2}}
	if err := user.Create(ctx, &widget); err != nil {
		t.Fatal(err)
	}
	var deployment appsv1.Deployment
	eventually(t, "the Widget has a Deployment", func() (bool, error) {
		err := user.Get(ctx, key, &deployment)
		return err == nil, client.IgnoreNotFound(err)
	})
	return key, &deployment
}

func hasReady(t *testing.T, key client.ObjectKey, count int32) {
	t.Helper()
	eventually(t, "the Widget counts its replicas", func() (bool, error) {
		var widget Widget
		err := user.Get(ctx, key, &widget)
		return widget.Status.Ready == count, err
	})
}

func TestStatusIsWrittenByHand(t *testing.T) {
	if os.Getenv("FLOTILLA_CONTROLLERS") != "" {
		t.Skip("controllers write it")
	}
	key, deployment := newWidget(t)
	deployment.Status.Replicas, deployment.Status.ReadyReplicas = 2, 2
	if err := user.Status().Update(ctx, deployment); err != nil {
		t.Fatal(err)
	}
	hasReady(t, key, 2)
}

func TestInvalidIsRefused(t *testing.T) {
	widget := Widget{ObjectMeta: metav1.ObjectMeta{Namespace: newNamespace(t), Name: "none"}}
	if err := user.Create(ctx, &widget); !apierrors.IsInvalid(err) {
		t.Fatalf("created without replicas: %v", err)
	}
}

func TestNamespaceEnds(t *testing.T) {
	key, _ := newWidget(t)
	namespace := corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: key.Namespace}}
	if err := user.Delete(ctx, &namespace); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the namespace is gone", func() (bool, error) {
		err := user.Get(ctx, client.ObjectKeyFromObject(&namespace), &namespace)
		return apierrors.IsNotFound(err), client.IgnoreNotFound(err)
	})
}

func TestControllersWork(t *testing.T) {
	if os.Getenv("FLOTILLA_CONTROLLERS") == "" {
		t.Skip("there are none")
	}
	key, deployment := newWidget(t)
	hasReady(t, key, 2)
	if err := user.Delete(ctx, &Widget{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name}}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the Deployment is collected", func() (bool, error) {
		err := user.Get(ctx, key, deployment)
		return apierrors.IsNotFound(err), client.IgnoreNotFound(err)
	})
}

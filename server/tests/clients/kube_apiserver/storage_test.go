// Package kubeapiserver runs kube-apiserver's workload against a cluster, through its storage package or a complete
// server. `.ci/tools.sh clients` builds it as kube-apiserver-check, which the Rust tests run:
//
//	ENDPOINTS=https://..,https://.. PKI=dir kube-apiserver-check -test.run=TestStorage
package kubeapiserver

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/example"
	"k8s.io/apiserver/pkg/apis/example/install"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/storage/storagebackend/factory"
	upstream "k8s.io/apiserver/pkg/storage/testing"
)

// Opens the storage for one resource as kube-apiserver does. PKI is a directory with ca.crt, admin.crt and admin.key.
func open(t *testing.T, prefix string) storage.Interface {
	t.Helper()
	scheme := runtime.NewScheme()
	install.Install(scheme)
	codec := serializer.NewCodecFactory(scheme).LegacyCodec(examplev1.SchemeGroupVersion)
	config := storagebackend.NewDefaultConfig(prefix, codec)
	config.Transport.ServerList = strings.Split(os.Getenv("ENDPOINTS"), ",")
	config.Transport.TrustedCAFile = filepath.Join(os.Getenv("PKI"), "ca.crt")
	config.Transport.CertFile = filepath.Join(os.Getenv("PKI"), "admin.crt")
	config.Transport.KeyFile = filepath.Join(os.Getenv("PKI"), "admin.key")
	pods := config.ForResource(schema.GroupResource{Resource: "pods"})
	newPod := func() runtime.Object { return &example.Pod{} }
	newList := func() runtime.Object { return &example.PodList{} }
	store, destroy, err := factory.Create(*pods, newPod, newList, "/pods/")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(destroy)
	return store
}

// Runs upstream's storage tests, except those that mock parts of the package and those with sub-second
// timeouts.
func TestStorage(t *testing.T) {
	for _, check := range []struct {
		name string
		run  func(context.Context, *testing.T, storage.Interface)
	}{
		{"create, twice", upstream.RunTestCreateWithKeyExist},
		{"create with a time to live", upstream.RunTestCreateWithTTL},
		{"update with a time to live", upstream.RunTestGuaranteedUpdateWithTTL},
		{"update with a conflict", upstream.RunTestGuaranteedUpdateWithConflict},
		{"update of an old object", upstream.RunTestGuaranteedUpdateWithSuggestionAndConflict},
		{"delete", upstream.RunTestUnconditionalDelete},
		{"delete with a condition", upstream.RunTestConditionalDelete},
		{"delete with a conflict", upstream.RunTestDeleteWithConflict},
		{"pages", upstream.RunTestListPaging},
		{"pages of one revision", func(ctx context.Context, t *testing.T, store storage.Interface) {
			upstream.RunTestListContinuation(ctx, t, store, nil)
		}},
		{"watch", upstream.RunTestWatch},
		{"watch all", upstream.RunTestClusterScopedWatch},
		{"watch a namespace", upstream.RunTestNamespaceScopedWatch},
		{"watch from a revision", upstream.RunTestWatchFromNonZero},
		{"watch a delete", upstream.RunTestWatchDeleteEventObjectHaveLatestRV},
		{"watch that begins with a list", upstream.RunWatchSemanticInitialEventsExtended},
		{"watchers that do not read", upstream.RunTestWatcherTimeout},
	} {
		t.Run(check.name, func(t *testing.T) {
			// Each test has its own key prefix.
			check.run(t.Context(), t, open(t, "/"+t.Name()))
		})
	}
}

// Exercises the server as a controller would, with client-go and controller-runtime: client-go-check TASK
//
// KUBECONFIG must be set to a path. TASK is one of the tasks below.
// Exits with 0, or describes the failure.
package main

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"
)

// How long to wait for an expected condition.
const waitTimeout = 20 * time.Second

var tasks = map[string]func(*session) error{
	"objects":    objects,
	"patches":    patches,
	"conflicts":  conflicts,
	"lists":      lists,
	"informers":  informers,
	"failover":   failover,
	"controller": controller,
	"election":   election,
	"discovery":  discover,
	"operator":   operator,
}

// Per-task state: a client and a dedicated namespace.
type session struct {
	ctx       context.Context
	config    *rest.Config
	client    kubernetes.Interface
	namespace string
	requests  *requests
}

// The requests that were sent, as "GET /path?query".
type requests struct {
	mutex sync.Mutex
	sent  []string
}

// Returns the sent requests that contain text.
func (requests *requests) with(text string) []string {
	requests.mutex.Lock()
	defer requests.mutex.Unlock()
	var found []string
	for _, request := range requests.sent {
		if strings.Contains(request, text) {
			found = append(found, request)
		}
	}
	return found
}

type recorder struct {
	requests *requests
	inner    http.RoundTripper
}

func (recorder recorder) RoundTrip(request *http.Request) (*http.Response, error) {
	recorder.requests.mutex.Lock()
	recorder.requests.sent = append(recorder.requests.sent, request.Method+" "+request.URL.RequestURI())
	recorder.requests.mutex.Unlock()
	return recorder.inner.RoundTrip(request)
}

func main() {
	if len(os.Args) != 2 || tasks[os.Args[1]] == nil {
		fmt.Fprintf(os.Stderr, "usage: KUBECONFIG=.. %s TASK\n", os.Args[0])
		os.Exit(2)
	}
	// The library's log is only shown if a task fails.
	klog.InitFlags(nil)
	_ = flag.Set("logtostderr", "true")
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", os.Args[1], err)
		os.Exit(1)
	}
}

func run(task string) error {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		return err
	}
	requests := &requests{}
	config.Wrap(func(inner http.RoundTripper) http.RoundTripper { return recorder{requests, inner} })
	// Configure the client like a controller. Typed clients default to protobuf too, but with a lower rate limit.
	config.ContentType = "application/vnd.kubernetes.protobuf"
	config.AcceptContentTypes = "application/vnd.kubernetes.protobuf,application/json"
	config.QPS, config.Burst = 1000, 1000
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	space := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "go-" + task + "-"}}
	space, err = client.CoreV1().Namespaces().Create(ctx, space, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	return tasks[task](&session{ctx, config, client, space.Name, requests})
}

// Returns an error unless found equals expected.
func expectEqual(description string, found, expected any) error {
	if reflect.DeepEqual(found, expected) {
		return nil
	}
	return fmt.Errorf("%s: %#v, should be %#v", description, found, expected)
}

// Returns an error unless the call failed with an error that `is` accepts.
func expectRejected(description string, err error, is func(error) bool) error {
	if err == nil {
		return fmt.Errorf("%s: succeeded, expected an error", description)
	}
	if !is(err) {
		return fmt.Errorf("%s: failed with an unexpected error: %w", description, err)
	}
	return nil
}

// Returns the first non-nil error.
func first(errs ...error) error {
	for _, failure := range errs {
		if failure != nil {
			return failure
		}
	}
	return nil
}

// Waits until a condition is true.
func eventually(description string, condition func() bool) error {
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if condition() {
			return nil
		}
	}
	return fmt.Errorf("timed out after %v: %s", waitTimeout, description)
}

func configMap(name string, labels map[string]string, data map[string]string) *corev1.ConfigMap {
	return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}, Data: data}
}

func sorted(names []string) []string {
	slices.Sort(names)
	return names
}

package kubeapiserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/apis/example"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/client-go/kubernetes"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
	watchtools "k8s.io/client-go/tools/watch"
	"k8s.io/client-go/util/retry"
)

const (
	// How long a single call may take.
	callTimeout = 5 * time.Second
	// How long to wait for an expected condition.
	waitTimeout = 30 * time.Second
	// The counter value that stands for a deleted object.
	gone = "gone"
	// The name prefix of the sentinel object that marks the end of the watch.
	sentinelPrefix = "last"
)

// An object store. Each object has a counter that starts at 1. Changes return the new value.
type backend interface {
	create(ctx context.Context, name string) (string, error)
	// Increments the counter atomically.
	add(ctx context.Context, name string) (string, error)
	remove(ctx context.Context, name string) (string, error)
	list(ctx context.Context) (runtime.Object, error)
	watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error)
}

func increment(object metav1.Object) string {
	// A new object has no number yet.
	number, _ := strconv.Atoi(object.GetAnnotations()["number"])
	next := strconv.Itoa(number + 1)
	object.SetAnnotations(map[string]string{"number": next})
	return next
}

// A backend that uses kube-apiserver's storage package.
type storageBackend struct{ store storage.Interface }

func key(name string) string { return "/pods/default/" + name }

func (backend storageBackend) create(ctx context.Context, name string) (string, error) {
	pod := &example.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "default"}}
	number := increment(pod)
	return number, backend.store.Create(ctx, key(name), pod, nil, 0)
}

func (backend storageBackend) add(ctx context.Context, name string) (string, error) {
	var number string
	err := backend.store.GuaranteedUpdate(ctx, key(name), &example.Pod{}, false, nil,
		storage.SimpleUpdate(func(object runtime.Object) (runtime.Object, error) {
			number = increment(object.(*example.Pod))
			return object, nil
		}), nil)
	return number, err
}

func (backend storageBackend) remove(ctx context.Context, name string) (string, error) {
	return gone, backend.store.Delete(ctx, key(name), &example.Pod{}, nil, storage.ValidateAllObjectFunc, nil, storage.DeleteOptions{})
}

func (backend storageBackend) list(ctx context.Context) (runtime.Object, error) {
	pods := &example.PodList{}
	options := storage.ListOptions{Predicate: storage.Everything, Recursive: true}
	return pods, backend.store.GetList(ctx, "/pods/", options, pods)
}

func (backend storageBackend) watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
	return backend.store.Watch(ctx, "/pods/", storage.ListOptions{
		ResourceVersion: options.ResourceVersion, Predicate: storage.Everything, Recursive: true,
	})
}

// A backend that uses a complete kube-apiserver.
type serverBackend struct{ secrets corev1client.SecretInterface }

func (backend serverBackend) create(ctx context.Context, name string) (string, error) {
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}}
	number := increment(secret)
	_, err := backend.secrets.Create(ctx, secret, metav1.CreateOptions{})
	return number, err
}

func (backend serverBackend) add(ctx context.Context, name string) (string, error) {
	var number string
	err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
		secret, err := backend.secrets.Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		number = increment(secret)
		_, err = backend.secrets.Update(ctx, secret, metav1.UpdateOptions{})
		return err
	})
	return number, err
}

func (backend serverBackend) remove(ctx context.Context, name string) (string, error) {
	return gone, backend.secrets.Delete(ctx, name, metav1.DeleteOptions{})
}

func (backend serverBackend) list(ctx context.Context) (runtime.Object, error) {
	return backend.secrets.List(ctx, metav1.ListOptions{})
}

func (backend serverBackend) watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
	return backend.secrets.Watch(ctx, options)
}

func TestChangesThroughStorage(t *testing.T) {
	testChanges(t, storageBackend{open(t, "/changes")})
}

func TestChangesThroughServer(t *testing.T) {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		t.Fatal(err)
	}
	// Disable rate limiting.
	config.QPS = -1
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	testChanges(t, serverBackend{client.CoreV1().Secrets("default")})
}

// Changes objects until stdin is closed, while the caller kills cluster members. No acknowledged change may be lost
// or applied twice, and a watch must deliver each one once and in order.
func testChanges(t *testing.T, backend backend) {
	state, revision := read(t, backend)
	watcher, err := watchtools.NewRetryWatcherWithContext(t.Context(), strconv.Itoa(revision),
		&cache.ListWatch{WatchFuncWithContext: backend.watch})
	if err != nil {
		t.Fatal(err)
	}
	var events []event
	var failure error
	done := make(chan struct{})
	go func() {
		defer close(done)
		events, failure = collectEvents(watcher)
	}()

	acknowledged := write(t, backend)
	found, end := read(t, backend)
	retryCall(t, func(ctx context.Context) error {
		// A failed create may still have been applied, so each attempt needs a new name.
		_, err := backend.create(ctx, fmt.Sprint(sentinelPrefix, time.Now().UnixNano()))
		return err
	})
	defer time.AfterFunc(waitTimeout, watcher.Stop).Stop()
	<-done
	if failure != nil {
		t.Fatal(failure)
	}

	times := map[string]int{}
	for _, event := range events {
		if event.revision <= revision {
			t.Errorf("the watch delivered %v after revision %d", event, revision)
		}
		revision = event.revision
		times[event.change]++
		if event.revision > end {
			continue
		}
		name, number, _ := strings.Cut(event.change, " ")
		if number == gone {
			delete(state, name)
		} else {
			state[name] = number
		}
	}
	for change, count := range times {
		if count > 1 {
			t.Errorf("%q happened %d times", change, count)
		}
	}
	for _, change := range acknowledged {
		if times[change] == 0 {
			t.Errorf("%q was acknowledged, but the watch did not deliver it", change)
		}
	}
	// Keep only the differences.
	maps.DeleteFunc(found, func(name, number string) bool {
		if state[name] != number {
			return false
		}
		delete(state, name)
		return true
	})
	if len(found)+len(state) > 0 {
		t.Errorf("a list has %v, but according to the watch it should have %v", found, state)
	}
	t.Logf("%d changes were acknowledged, %d happened", len(acknowledged), len(events))
}

// A watch event. A change is a name and a counter value.
type event struct {
	revision int
	change   string
}

// Collects watch events up to the sentinel object.
func collectEvents(watcher watch.Interface) ([]event, error) {
	var events []event
	for received := range watcher.ResultChan() {
		if received.Type == watch.Error {
			return nil, fmt.Errorf("the watch ended: %w", apierrors.FromObject(received.Object))
		}
		object, err := meta.Accessor(received.Object)
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(object.GetName(), sentinelPrefix) {
			return events, nil
		}
		number := object.GetAnnotations()["number"]
		if received.Type == watch.Deleted {
			number = gone
		}
		revision, err := strconv.Atoi(object.GetResourceVersion())
		if err != nil {
			return nil, err
		}
		events = append(events, event{revision, object.GetName() + " " + number})
	}
	return nil, errors.New("the watch ended before the sentinel object")
}

// Changes objects until stdin is closed. Returns the acknowledged changes.
func write(t *testing.T, backend backend) []string {
	var done atomic.Bool
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		done.Store(true)
	}()
	retryCall(t, func(ctx context.Context) error {
		_, err := backend.create(ctx, "shared")
		return err
	})
	acknowledged := make([][]string, 4)
	var writers sync.WaitGroup
	for writer := range acknowledged {
		try := func(name string, change func(context.Context, string) (string, error)) {
			ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
			defer cancel()
			number, err := change(ctx, name)
			if err != nil {
				// It may still have been applied. An election may be in progress.
				time.Sleep(20 * time.Millisecond)
				return
			}
			acknowledged[writer] = append(acknowledged[writer], name+" "+number)
		}
		writers.Go(func() {
			for turn := 0; !done.Load(); turn++ {
				name := fmt.Sprintf("%d-%d", writer, turn)
				try(name, backend.create)
				try(name, backend.add)
				try("shared", backend.add)
				if turn%4 != 0 {
					try(name, backend.remove)
				}
				// Leave CPU time for other processes.
				time.Sleep(time.Millisecond)
			}
		})
	}
	writers.Wait()
	return slices.Concat(acknowledged...)
}

// Lists all objects with their numbers. Also returns the revision of the list.
func read(t *testing.T, backend backend) (numbers map[string]string, revision int) {
	t.Helper()
	retryCall(t, func(ctx context.Context) error {
		list, err := backend.list(ctx)
		if err != nil {
			return err
		}
		head, err := meta.ListAccessor(list)
		if err != nil {
			return err
		}
		revision, err = strconv.Atoi(head.GetResourceVersion())
		if err != nil {
			return err
		}
		numbers = map[string]string{}
		return meta.EachListItem(list, func(item runtime.Object) error {
			object, err := meta.Accessor(item)
			if err == nil {
				numbers[object.GetName()] = object.GetAnnotations()["number"]
			}
			return err
		})
	})
	return numbers, revision
}

// Retries a call that may fail temporarily.
func retryCall(t *testing.T, call func(context.Context) error) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
		err := call(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

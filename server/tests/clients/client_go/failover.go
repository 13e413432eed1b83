package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

// Runs an informer as if behind a load balancer without health checks: each connection goes to the next of MEMBERS.
// After "synced", the caller isolates the first member, and creates the ConfigMap default/during through another.
func failover(session *session) error {
	members := strings.Split(os.Getenv("MEMBERS"), ",")
	var connections atomic.Int64
	config := rest.CopyConfig(session.config)
	// Each member has its own CA.
	config.TLSClientConfig, config.BearerToken = rest.TLSClientConfig{Insecure: true}, os.Getenv("TOKEN")
	config.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, members[int(connections.Add(1)-1)%len(members)])
	}
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	informer := coreinformers.NewConfigMapInformer(client, "default", 0, cache.Indexers{})
	go informer.RunWithContext(session.ctx)
	if err := eventually("the informer has synced", informer.HasSynced); err != nil {
		return err
	}
	if err := expectEqual("connections", connections.Load(), int64(1)); err != nil {
		return err
	}
	fmt.Println("synced")
	if err := wait.PollUntilContextCancel(session.ctx, 20*time.Millisecond, true, func(context.Context) (bool, error) {
		_, exists, err := informer.GetStore().GetByKey("default/during")
		return exists, err
	}); err != nil {
		return fmt.Errorf("the informer is stale: %w", err)
	}
	return expectEqual("watches that begin with the state", len(session.requests.with("sendInitialEvents=true")), 1)
}

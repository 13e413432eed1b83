package main

import (
	"context"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// The library compares renewal times in whole seconds, so a shorter duration does not work.
const leaseDuration = 3 * time.Second

// Tests leader election: the second candidate leads when the first releases the Lease, and the third when it expires.
func election(session *session) error {
	started := make(chan string, 10)
	stopFirst, err := candidate(session, "first", true, started)
	if err != nil {
		return err
	}
	if err := expectLeader(started, "first"); err != nil {
		return err
	}
	stopSecond, err := candidate(session, "second", false, started)
	if err != nil {
		return err
	}
	select {
	case leader := <-started:
		return fmt.Errorf("%s leads concurrently with the first", leader)
	case <-time.After(leaseDuration + time.Second):
	}
	stopFirst()
	if err := expectLeader(started, "second"); err != nil {
		return err
	}
	leases := session.client.CoordinationV1().Leases(session.namespace)
	lease, err := leases.Get(session.ctx, "elected", metav1.GetOptions{})
	if err != nil {
		return err
	}
	if err := first(
		expectEqual("holder", *lease.Spec.HolderIdentity, "second"),
		expectEqual("transitions", *lease.Spec.LeaseTransitions >= 1, true),
		expectEqual("times have microseconds", lease.Spec.RenewTime.Nanosecond()%1000, 0),
	); err != nil {
		return err
	}
	if _, err := candidate(session, "third", true, started); err != nil {
		return err
	}
	stopSecond()
	return expectLeader(started, "third")
}

func expectLeader(started <-chan string, expected string) error {
	select {
	case leader := <-started:
		return expectEqual("leader", leader, expected)
	case <-time.After(waitTimeout):
		return fmt.Errorf("no leader, expected %s", expected)
	}
}

func candidate(session *session, identity string, releaseOnCancel bool, started chan<- string) (context.CancelFunc, error) {
	lock, err := resourcelock.New(resourcelock.LeasesResourceLock, session.namespace, "elected",
		session.client.CoreV1(), session.client.CoordinationV1(), resourcelock.ResourceLockConfig{Identity: identity})
	if err != nil {
		return nil, err
	}
	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock: lock, LeaseDuration: leaseDuration, RenewDeadline: 2 * time.Second, RetryPeriod: 200 * time.Millisecond,
		ReleaseOnCancel: releaseOnCancel, Name: "elected",
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(context.Context) { started <- identity },
			OnStoppedLeading: func() {},
		},
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(session.ctx)
	go elector.Run(ctx)
	return cancel, nil
}

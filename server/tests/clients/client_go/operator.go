package main

import (
	"context"
	_ "embed"
	"errors"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	extensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/config"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/yaml"

	webv1 "holdfast/operators/api/v1"
	sitecontroller "holdfast/operators/internal/controller"
)

//go:embed config/crd/web.example.com_sites.yaml
var siteDefinition []byte

// State shared by the operator's checks.
type sites struct {
	client.Client
	session *session
}

// Tests a kubebuilder-style operator on controller-runtime, with its own CRD.
func operator(session *session) error {
	ctrl.SetLogger(klog.Background())
	known := runtime.NewScheme()
	if err := errors.Join(scheme.AddToScheme(known), extensionsv1.AddToScheme(known), webv1.AddToScheme(known)); err != nil {
		return err
	}
	// Let the library choose protobuf or JSON for each resource.
	settings := rest.CopyConfig(session.config)
	settings.ContentType, settings.AcceptContentTypes = "", ""
	direct, err := client.New(settings, client.Options{Scheme: known})
	if err != nil {
		return err
	}
	sites := sites{direct, session}
	if err := sites.createCRD(); err != nil {
		return err
	}
	stopFirst, err := sites.startManager(settings)
	if err != nil {
		return err
	}
	if err := inOrder(sites.checkCreation, sites.checkValidation, sites.checkStyleWatch, sites.checkScaling, sites.checkSteadyState); err != nil {
		return err
	}
	if _, err := sites.startManager(settings); err != nil {
		return err
	}
	stopFirst()
	return inOrder(sites.checkFailover, sites.checkDeletion, sites.checkCRDDeletion)
}

// Runs the steps in order until one fails.
func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// Creates the CRD and waits until it is established.
func (sites sites) createCRD() error {
	var definition extensionsv1.CustomResourceDefinition
	if err := yaml.UnmarshalStrict(siteDefinition, &definition); err != nil {
		return err
	}
	if err := sites.Create(sites.session.ctx, &definition); err != nil {
		return err
	}
	return eventually("the CRD is established", func() bool {
		err := sites.Get(sites.session.ctx, client.ObjectKeyFromObject(&definition), &definition)
		return err == nil && slices.ContainsFunc(definition.Status.Conditions, func(one extensionsv1.CustomResourceDefinitionCondition) bool {
			return one.Type == extensionsv1.Established && one.Status == extensionsv1.ConditionTrue
		})
	})
}

// Starts an operator, which reconciles while it is the leader. The returned function stops it.
func (sites sites) startManager(settings *rest.Config) (context.CancelFunc, error) {
	lease, renew, retry, skipNameValidation := leaseDuration, 2*time.Second, 200*time.Millisecond, true
	manager, err := ctrl.NewManager(settings, ctrl.Options{
		Scheme:                        sites.Scheme(),
		Cache:                         cache.Options{DefaultNamespaces: map[string]cache.Config{sites.session.namespace: {}}},
		Metrics:                       server.Options{BindAddress: "0"},
		LeaderElection:                true,
		LeaderElectionID:              "sites.web.example.com",
		LeaderElectionNamespace:       sites.session.namespace,
		LeaderElectionReleaseOnCancel: true,
		LeaseDuration:                 &lease,
		RenewDeadline:                 &renew,
		RetryPeriod:                   &retry,
		Controller:                    config.Controller{SkipNameValidation: &skipNameValidation},
	})
	if err != nil {
		return nil, err
	}
	reconciler := sitecontroller.SiteReconciler{Client: manager.GetClient()}
	if err := reconciler.SetupWithManager(manager); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(sites.session.ctx)
	go func() {
		if err := manager.Start(ctx); err != nil {
			klog.Errorf("the operator has stopped: %v", err)
		}
	}()
	return cancel, nil
}

func (sites sites) create(name string, spec webv1.SiteSpec) error {
	site := &webv1.Site{ObjectMeta: metav1.ObjectMeta{Namespace: sites.session.namespace, Name: name}, Spec: spec}
	return sites.Create(sites.session.ctx, site)
}

func (sites sites) get(name string, object client.Object) error {
	return sites.Get(sites.session.ctx, client.ObjectKey{Namespace: sites.session.namespace, Name: name}, object)
}

// Waits until the operator has reconciled the current generation.
func (sites sites) ready(name string) error {
	return eventually(name+" is ready", func() bool {
		var site webv1.Site
		err := sites.get(name, &site)
		ready := meta.FindStatusCondition(site.Status.Conditions, sitecontroller.Ready)
		return err == nil && ready != nil && ready.Status == metav1.ConditionTrue && ready.ObservedGeneration == site.Generation
	})
}

// A site gets defaults, a finalizer, a Deployment and a status.
func (sites sites) checkCreation() error {
	style := configMap("plain", nil, map[string]string{"colour": "white"})
	style.Namespace = sites.session.namespace
	if err := first(sites.Create(sites.session.ctx, style), sites.create("one", webv1.SiteSpec{Title: "First"}), sites.ready("one")); err != nil {
		return err
	}
	var site webv1.Site
	var web appsv1.Deployment
	if err := first(sites.get("one", &site), sites.get("one", &web)); err != nil {
		return err
	}
	one := int32(1)
	return first(
		expectEqual("spec with defaults", site.Spec, webv1.SiteSpec{Title: "First", Style: "plain", Replicas: &one, Access: "Everybody"}),
		expectEqual("finalizers", site.Finalizers, []string{sitecontroller.Finalizer}),
		expectEqual("generation", site.Generation, int64(1)),
		expectEqual("the site owns the deployment", metav1.IsControlledBy(&web, &site), true),
		expectEqual("colour", web.Spec.Template.Spec.Containers[0].Env[1], corev1.EnvVar{Name: "COLOUR", Value: "white"}),
	)
}

// The schema applies to all writes, and the status is only writable through its subresource.
func (sites sites) checkValidation() error {
	ctx, six := sites.session.ctx, int32(6)
	var site webv1.Site
	if err := first(
		expectRejected("an empty title", sites.create("bad", webv1.SiteSpec{}), apierrors.IsInvalid),
		expectRejected("too many replicas", sites.create("bad", webv1.SiteSpec{Title: "Bad", Replicas: &six}), apierrors.IsInvalid),
		sites.get("one", &site),
	); err != nil {
		return err
	}
	old := site.DeepCopy()
	site.Spec.Access = "Nobody"
	if err := expectRejected("an unknown kind of access", sites.Patch(ctx, &site, client.MergeFrom(old)), apierrors.IsInvalid); err != nil {
		return err
	}
	site = *old.DeepCopy()
	site.Spec.Title, site.Status.Replicas = "Second", 9
	if err := sites.Update(ctx, &site); err != nil {
		return err
	}
	if err := first(expectEqual("replicas in the status after an update of the spec", site.Status.Replicas, int32(1)), sites.ready("one")); err != nil {
		return err
	}
	return expectRejected("an update of an old version", sites.Status().Update(ctx, old), apierrors.IsConflict)
}

// A site waits for its missing style. The operator finds the sites of a style through an index.
func (sites sites) checkStyleWatch() error {
	bright := webv1.SiteSpec{Title: "Bright", Style: "bright"}
	if err := sites.create("two", bright); err != nil {
		return err
	}
	if err := eventually("two reports its missing style", func() bool {
		var site webv1.Site
		err := sites.get("two", &site)
		ready := meta.FindStatusCondition(site.Status.Conditions, sitecontroller.Ready)
		return err == nil && ready != nil && ready.Reason == "NoStyle"
	}); err != nil {
		return err
	}
	style := configMap("bright", nil, map[string]string{"colour": "yellow"})
	style.Namespace = sites.session.namespace
	return first(sites.Create(sites.session.ctx, style), sites.ready("two"))
}

// The scale subresource changes the spec, and the operator reconciles it.
func (sites sites) checkScaling() error {
	var site webv1.Site
	if err := sites.get("two", &site); err != nil {
		return err
	}
	ctx, scale := sites.session.ctx, &autoscalingv1.Scale{}
	if err := sites.SubResource("scale").Get(ctx, &site, scale); err != nil {
		return err
	}
	if err := expectEqual("scale", []any{scale.Spec.Replicas, scale.Status}, []any{int32(1), autoscalingv1.ScaleStatus{Replicas: 1, Selector: "site=two"}}); err != nil {
		return err
	}
	scale.Spec.Replicas = 3
	if err := sites.SubResource("scale").Update(ctx, &site, client.WithSubResourceBody(scale)); err != nil {
		return err
	}
	return eventually("the deployment of two has three replicas", func() bool {
		var web appsv1.Deployment
		return sites.get("two", &web) == nil && *web.Spec.Replicas == 3
	})
}

// Nothing is written in the steady state, even though each change triggers another reconcile.
func (sites sites) checkSteadyState() error {
	if err := first(sites.ready("one"), sites.ready("two")); err != nil {
		return err
	}
	writes := func() int { return len(sites.session.requests.with("PUT /apis/apps/")) }
	before := writes()
	time.Sleep(300 * time.Millisecond)
	return expectEqual("updates of deployments", writes(), before)
}

// The second operator takes over once the first has released its lease.
func (sites sites) checkFailover() error {
	return first(sites.create("later", webv1.SiteSpec{Title: "By the second"}), sites.ready("later"))
}

// The operator runs its finalizer before a site is removed.
func (sites sites) checkDeletion() error {
	site := &webv1.Site{ObjectMeta: metav1.ObjectMeta{Namespace: sites.session.namespace, Name: "one"}}
	if err := sites.Delete(sites.session.ctx, site); err != nil {
		return err
	}
	if err := eventually("one is gone", func() bool { return apierrors.IsNotFound(sites.get("one", site)) }); err != nil {
		return err
	}
	if err := sites.get("one-was-here", &corev1.ConfigMap{}); err != nil {
		return err
	}
	return eventually("its deployment is gone, too", func() bool {
		return apierrors.IsNotFound(sites.get("one", &appsv1.Deployment{}))
	})
}

// A CRD is removed after all its objects, whose finalizers the operator still runs.
func (sites sites) checkCRDDeletion() error {
	definition := &extensionsv1.CustomResourceDefinition{ObjectMeta: metav1.ObjectMeta{Name: "sites.web.example.com"}}
	if err := sites.Delete(sites.session.ctx, definition); err != nil {
		return err
	}
	if err := eventually("the CRD is gone", func() bool {
		return apierrors.IsNotFound(sites.Get(sites.session.ctx, client.ObjectKeyFromObject(definition), definition))
	}); err != nil {
		return err
	}
	return first(sites.get("two-was-here", &corev1.ConfigMap{}), sites.get("later-was-here", &corev1.ConfigMap{}))
}

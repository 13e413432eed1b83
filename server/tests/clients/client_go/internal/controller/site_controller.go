// Package controller reconciles Sites, in the style of kubebuilder.
package controller

import (
	"context"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	webv1 "holdfast/operators/api/v1"
)

const (
	// Finalizer blocks the deletion of a site until its marker ConfigMap is written.
	Finalizer = "web.example.com/farewell"
	// Ready is the condition type that reports whether a site matches its spec.
	Ready = "Ready"

	styleField = "spec.style"
)

// SiteReconciler creates a Deployment for each Site, in the colour of its style.
type SiteReconciler struct {
	client.Client
}

// SetupWithManager registers the watches that trigger Reconcile.
func (reconciler *SiteReconciler) SetupWithManager(manager ctrl.Manager) error {
	style := func(object client.Object) []string { return []string{object.(*webv1.Site).Spec.Style} }
	err := manager.GetFieldIndexer().IndexField(context.Background(), &webv1.Site{}, styleField, style)
	if err != nil {
		return err
	}
	return ctrl.NewControllerManagedBy(manager).
		Named("site").
		For(&webv1.Site{}).
		Owns(&appsv1.Deployment{}).
		Watches(&corev1.ConfigMap{}, handler.EnqueueRequestsFromMapFunc(reconciler.sitesWithStyle)).
		Complete(reconciler)
}

func (reconciler *SiteReconciler) sitesWithStyle(ctx context.Context, style client.Object) []reconcile.Request {
	var sites webv1.SiteList
	err := reconciler.List(ctx, &sites, client.InNamespace(style.GetNamespace()), client.MatchingFields{styleField: style.GetName()})
	if err != nil {
		return nil
	}
	var requests []reconcile.Request
	for _, site := range sites.Items {
		requests = append(requests, reconcile.Request{NamespacedName: client.ObjectKeyFromObject(&site)})
	}
	return requests
}

// Reconcile brings the Deployment and the status of a site up to date.
func (reconciler *SiteReconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	var site webv1.Site
	if err := reconciler.Get(ctx, request.NamespacedName, &site); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if !site.DeletionTimestamp.IsZero() {
		return ctrl.Result{}, reconciler.finalize(ctx, &site)
	}
	if controllerutil.AddFinalizer(&site, Finalizer) {
		if err := reconciler.Update(ctx, &site); err != nil {
			return ctrl.Result{}, err
		}
	}
	condition := metav1.Condition{Type: Ready, Status: metav1.ConditionTrue, Reason: "Deployed", ObservedGeneration: site.Generation}
	var style corev1.ConfigMap
	err := reconciler.Get(ctx, client.ObjectKey{Namespace: site.Namespace, Name: site.Spec.Style}, &style)
	if apierrors.IsNotFound(err) {
		condition.Status, condition.Reason, condition.Message = metav1.ConditionFalse, "NoStyle", "there is no style "+site.Spec.Style
	} else if err != nil {
		return ctrl.Result{}, err
	} else if err := reconciler.deploy(ctx, &site, style.Data["colour"]); err != nil {
		return ctrl.Result{}, err
	}
	if !meta.SetStatusCondition(&site.Status.Conditions, condition) {
		return ctrl.Result{}, nil
	}
	return ctrl.Result{}, reconciler.Status().Update(ctx, &site)
}

func (reconciler *SiteReconciler) deploy(ctx context.Context, site *webv1.Site, colour string) error {
	labels := map[string]string{"site": site.Name}
	web := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: site.Namespace, Name: site.Name}}
	_, err := controllerutil.CreateOrUpdate(ctx, reconciler.Client, web, func() error {
		web.Spec.Replicas = site.Spec.Replicas
		web.Spec.Selector = &metav1.LabelSelector{MatchLabels: labels}
		web.Spec.Template.Labels = labels
		// Preserve defaulted fields, or every reconcile would cause an update.
		if len(web.Spec.Template.Spec.Containers) == 0 {
			web.Spec.Template.Spec.Containers = make([]corev1.Container, 1)
		}
		container := &web.Spec.Template.Spec.Containers[0]
		container.Name, container.Image = "web", "web:1"
		container.Env = []corev1.EnvVar{{Name: "TITLE", Value: site.Spec.Title}, {Name: "COLOUR", Value: colour}}
		return controllerutil.SetControllerReference(site, web, reconciler.Scheme())
	})
	site.Status.Replicas, site.Status.Selector = *site.Spec.Replicas, "site="+site.Name
	return err
}

// Writes a marker ConfigMap that outlives the site, and removes the finalizer.
func (reconciler *SiteReconciler) finalize(ctx context.Context, site *webv1.Site) error {
	if !controllerutil.ContainsFinalizer(site, Finalizer) {
		return nil
	}
	marker := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: site.Namespace, Name: site.Name + "-was-here"}}
	if err := reconciler.Create(ctx, marker); err != nil && !apierrors.IsAlreadyExists(err) {
		return err
	}
	controllerutil.RemoveFinalizer(site, Finalizer)
	return client.IgnoreNotFound(reconciler.Update(ctx, site))
}

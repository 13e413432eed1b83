package v1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// SiteSpec is the desired state of a site.
type SiteSpec struct {
	// title is shown on each page.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=40
	// +required
	Title string `json:"title"`

	// style is the name of a ConfigMap that has the colour.
	// +kubebuilder:default=plain
	// +optional
	Style string `json:"style,omitempty"`

	// replicas is the desired number of servers.
	// +kubebuilder:default=1
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=5
	// +optional
	Replicas *int32 `json:"replicas,omitempty"`

	// access controls who can read the site.
	// +kubebuilder:validation:Enum=Everybody;Members
	// +kubebuilder:default=Everybody
	// +optional
	Access string `json:"access,omitempty"`
}

// SiteStatus is the observed state of a site.
type SiteStatus struct {
	// replicas is the replica count of the Deployment.
	// +optional
	Replicas int32 `json:"replicas,omitempty"`

	// selector matches the server pods.
	// +optional
	Selector string `json:"selector,omitempty"`

	// conditions report whether the site is ready, and why.
	// +listType=map
	// +listMapKey=type
	// +optional
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Site is a website.
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:subresource:scale:specpath=.spec.replicas,statuspath=.status.replicas,selectorpath=.status.selector
// +kubebuilder:resource:shortName=si,categories=all
// +kubebuilder:printcolumn:name=Title,type=string,JSONPath=`.spec.title`
// +kubebuilder:printcolumn:name=Ready,type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=`.metadata.creationTimestamp`
type Site struct {
	metav1.TypeMeta `json:",inline"`

	// +optional
	metav1.ObjectMeta `json:"metadata,omitzero"`

	// +required
	Spec SiteSpec `json:"spec"`

	// +optional
	Status SiteStatus `json:"status,omitzero"`
}

// SiteList is a list of sites.
// +kubebuilder:object:root=true
type SiteList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitzero"`
	Items           []Site `json:"items"`
}

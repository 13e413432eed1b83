- object:
    apiVersion: v1
    kind: Service
    metadata:
      name: cluster-ip
      annotations: {service.kubernetes.io/topology-mode: Auto, service.kubernetes.io/topology-aware-hints: Auto}
    spec:
      clusterIP: 10.96.0.50
      clusterIPs: [10.96.0.50]
      ipFamilies: [IPv4]
      selector: {app: web}
      externalIPs: [192.0.2.1]
      sessionAffinity: ClientIP
      sessionAffinityConfig: {clientIP: {timeoutSeconds: 10}}
      ports: [{name: http, port: 80, targetPort: http, appProtocol: http}]
  subresources:
    status: {status: {conditions: [{type: Ready, status: "True", reason: Fine, message: fine, lastTransitionTime: "2021-01-01T00:00:00Z"}]}}
- siblings: true
  object:
    apiVersion: v1
    kind: Service
    metadata: {name: load-balancer}
    spec:
      type: LoadBalancer
      externalTrafficPolicy: Local
      healthCheckNodePort: 30010
      loadBalancerClass: example.com/balancer
      loadBalancerSourceRanges: [192.0.2.0/24]
      ports: [{port: 80, nodePort: 30020}]
  subresources:
    status: {status: {loadBalancer: {ingress: [{ip: 192.0.2.1, ipMode: VIP, hostname: example.com}]}}}
- object:
    apiVersion: v1
    kind: Service
    metadata: {name: annotated, annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: "192.0.2.0/24, 10.0.0.0/8"}}
    spec: {type: LoadBalancer, ports: [{port: 81}]}
- siblings: true
  object: {apiVersion: v1, kind: Service, metadata: {name: headless}, spec: {clusterIP: None}}
- siblings: true
  object: {apiVersion: v1, kind: Service, metadata: {name: external}, spec: {type: ExternalName, externalName: example.com.}}
- object:
    apiVersion: v1
    kind: Endpoints
    metadata: {name: web}
    subsets: [{addresses: [{ip: 10.0.0.1, hostname: host, nodeName: node}], ports: [{port: 80}]}]
- object:
    apiVersion: discovery.k8s.io/v1
    kind: EndpointSlice
    metadata: {name: web}
    addressType: IPv4
    endpoints: [{addresses: [10.0.0.1], hints: {forZones: [{name: a}], forNodes: [{name: node}]}}]
    ports: [{name: http, port: 80}]
- object: {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: names}, addressType: FQDN, endpoints: [{addresses: [example.com]}]}
- object:
    apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: web, annotations: {kubernetes.io/ingress.class: web}}
    spec:
      ingressClassName: web
      defaultBackend: {resource: {apiGroup: example.com, kind: Bucket, name: bucket}}
      tls: [{hosts: ["*.example.com"], secretName: secret}]
      rules: [{host: example.com, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]
  subresources:
    status: {status: {loadBalancer: {ingress: [{ip: 192.0.2.1, hostname: example.com}]}}}
- object:
    apiVersion: networking.k8s.io/v1
    kind: IngressClass
    metadata: {name: web}
    spec: {controller: example.com/controller, parameters: {apiGroup: example.com, kind: Config, name: config, scope: Namespace, namespace: default}}
- object:
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: web}
    spec:
      podSelector: {}
      policyTypes: [Ingress, Egress]
      ingress: [{ports: [{port: 80, endPort: 90}], from: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}]}]
      egress: [{ports: [{port: http}], to: [{podSelector: {}}]}]
- object: {apiVersion: networking.k8s.io/v1, kind: IPAddress, metadata: {name: 192.0.2.1}, spec: {parentRef: {resource: services, name: web}}}
- object: {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: second}, spec: {cidrs: ["fd00::/112"]}}
  subresources:
    status: {status: {}}

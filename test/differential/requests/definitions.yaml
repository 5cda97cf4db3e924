# The definitions of the custom resources in seeds.yaml.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: widgets.c.example }
spec:
  group: c.example
  scope: Namespaced
  names: { plural: widgets, kind: Widget }
  versions:
    - name: v1
      served: true
      storage: true
      subresources: &subresources
        status: {}
        scale: { specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas }
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              required: [replicas]
              x-kubernetes-validations:
                - {
                    rule: '!has(self.max) || self.replicas <= self.max',
                    messageExpression: "self.replicas > 9 ? 'far too many' : 'too many'",
                  }
                - {
                    rule: '!has(oldSelf.id) || has(self.id)',
                    message: id stays,
                    reason: FieldValueForbidden,
                    fieldPath: .id,
                  }
              properties:
                replicas: &replicas { type: integer, format: int32, minimum: 0, default: 1 }
                max: { type: integer, maximum: 100 }
                id: { type: string, maxLength: 63, x-kubernetes-validations: [{ rule: self == oldSelf }] }
                mode: { type: string, enum: [Fast, Slow], default: Slow }
                port: { x-kubernetes-int-or-string: true }
                timeout:
                  type: string
                  format: duration
                  x-kubernetes-validations: [{ rule: "self <= duration('1m')" }]
                selector:
                  &selector { type: object, additionalProperties: { type: string }, x-kubernetes-map-type: atomic }
                limits:
                  type: object
                  maxProperties: 3
                  additionalProperties: { type: integer }
                  x-kubernetes-validations: [{ rule: 'self.all(key, self[key] >= 0)' }]
                tags: { type: array, x-kubernetes-list-type: set, items: { type: string, pattern: '^[a-z]+$' } }
                args: { type: array, nullable: true, items: { type: string } }
                owner: &owner
                  type: object
                  x-kubernetes-map-type: atomic
                  properties: { name: { type: string, minLength: 1 }, kind: { type: string, default: User } }
                ports: &ports
                  type: array
                  maxItems: 8
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name, protocol]
                  items:
                    type: object
                    required: [name]
                    x-kubernetes-validations: [{ rule: '!has(self.port) || self.port in [1, 2, 3, 80]' }]
                    properties:
                      name: { type: string }
                      protocol: { type: string, default: TCP }
                      port: { type: integer }
            status: &status
              type: object
              properties:
                replicas: { type: integer, x-kubernetes-validations: [{ rule: self >= oldSelf }] }
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type]
                    properties: { type: { type: string }, status: { type: string } }
    # The same fields with other rules and defaults, as the conversion strategy None requires.
    - name: v2
      served: true
      storage: false
      subresources: *subresources
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                replicas: *replicas
                max: { type: integer }
                id:
                  { type: string, maxLength: 20, x-kubernetes-validations: [{ rule: self == 'a' || isQuantity(self) }] }
                mode: { type: string }
                port: { x-kubernetes-int-or-string: true }
                timeout: { type: string }
                selector: *selector
                limits: { type: object, additionalProperties: { type: integer } }
                tags: { type: array, x-kubernetes-list-type: set, items: { type: string } }
                args: { type: array, nullable: true, items: { type: string } }
                owner: *owner
                ports: *ports
            status: *status
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: gadgets.c.example }
spec:
  group: c.example
  scope: Cluster
  names: { plural: gadgets, kind: Gadget }
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          x-kubernetes-validations: [{ rule: "!self.metadata.name.startsWith('other')" }]
          properties:
            spec:
              type: object
              default: {}
              properties:
                free: { type: object, x-kubernetes-preserve-unknown-fields: true }
                note: { type: string, nullable: true, default: none }
                ratio: { type: number, minimum: 0, exclusiveMinimum: true }
                since: { type: string, format: date-time }
                enabled: { type: boolean }
                template:
                  { type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true }
                groups:
                  type: object
                  additionalProperties:
                    type: object
                    properties:
                      members: { type: array, minItems: 1, items: { type: string } }
                      weight: { type: integer, default: 1 }
            status: { type: object, properties: { phase: { type: string } } }

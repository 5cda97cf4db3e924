/** The default IngressClass, and the rights of its controller. */
import { ingressClasses, ingressControllerName, ingressUser, roleBindings, roles } from '@flotilla/api';
import { type WantedObject, grantClusterRole, userSubject } from './wanted-objects.ts';

export const defaultIngressClass: WantedObject = {
  type: ingressClasses,
  object: {
    metadata: { name: 'flotilla', annotations: { 'ingressclass.kubernetes.io/is-default-class': 'true' } },
    spec: { controller: ingressControllerName },
  },
  isEditable: true,
};

/**
 * The Role that lets the ingress controller manage ConfigMaps in kube-system, where it records which namespace first
 * used each host name.
 */
const ingressRole = { namespace: 'kube-system', name: ingressUser };

/** The API server narrows these rights further, to TLS Secrets and to the controller's own ConfigMaps. */
export const ingressRights: readonly WantedObject[] = [
  ...grantClusterRole(ingressUser, userSubject(ingressUser), [
    { verbs: ['list', 'watch'], apiGroups: [''], resources: ['namespaces', 'nodes', 'pods', 'secrets', 'services'] },
    { verbs: ['list', 'watch'], apiGroups: ['discovery.k8s.io'], resources: ['endpointslices'] },
    {
      verbs: ['list', 'watch'],
      apiGroups: ['networking.k8s.io'],
      resources: ['ingresses', 'ingressclasses', 'servicecidrs'],
    },
    { verbs: ['update'], apiGroups: ['networking.k8s.io'], resources: ['ingresses/status'] },
    { verbs: ['create', 'patch', 'update'], apiGroups: ['', 'events.k8s.io'], resources: ['events'] },
  ]),
  {
    type: roles,
    object: {
      metadata: ingressRole,
      rules: [{ verbs: ['create', 'delete', 'list', 'update', 'watch'], apiGroups: [''], resources: ['configmaps'] }],
    },
  },
  {
    type: roleBindings,
    object: {
      metadata: ingressRole,
      roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: ingressRole.name },
      subjects: [userSubject(ingressUser)],
    },
  },
];

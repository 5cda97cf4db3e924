/** The default RoleBindings and ClusterRoleBindings. */
import type { rbacV1 } from '@flotilla/api';
import { accountUserName } from '../../request/user.ts';
import { controllerRoles } from './controller-roles.ts';

export interface BindingRow {
  readonly name: string;
  /** The role's name. Default: the name of the binding. */
  readonly role?: string;
  readonly subjects: readonly rbacV1.Subject[];
}

const apiGroup = 'rbac.authorization.k8s.io';
const user = (name: string): rbacV1.Subject => ({ kind: 'User', apiGroup, name });
const group = (name: string): rbacV1.Subject => ({ kind: 'Group', apiGroup, name });
const account = (name: string): rbacV1.Subject => ({ kind: 'ServiceAccount', namespace: 'kube-system', name });

const scheduler = user('system:kube-scheduler');
export const controllerManager = 'system:kube-controller-manager';
const manager = user(controllerManager);
const controllerPrefix = 'system:controller:';

export const clusterBindings: readonly BindingRow[] = [
  { name: 'cluster-admin', subjects: [group('system:masters')] },
  { name: 'system:basic-user', subjects: [group('system:authenticated')] },
  { name: 'system:cluster-trust-bundle-discovery', subjects: [group('system:serviceaccounts')] },
  { name: 'system:discovery', subjects: [group('system:authenticated')] },
  { name: 'system:kube-controller-manager', subjects: [manager] },
  { name: 'system:kube-dns', subjects: [account('kube-dns')] },
  { name: 'system:kube-scheduler', subjects: [scheduler] },
  { name: 'system:monitoring', subjects: [group('system:monitoring')] },
  // This binding has no subjects, because kubelets get their permissions from the Node authorizer.
  { name: 'system:node', subjects: [] },
  { name: 'system:node-proxier', subjects: [user('system:kube-proxy')] },
  { name: 'system:public-info-viewer', subjects: [group('system:authenticated'), group('system:unauthenticated')] },
  { name: 'system:service-account-issuer-discovery', subjects: [group('system:serviceaccounts')] },
  { name: 'system:volume-scheduler', subjects: [scheduler] },
  // Kubernetes binds each controller role only to that controller's ServiceAccount. Flotilla also binds it to the
  // controller manager's user, because the controllers share that identity unless `--use-service-account-credentials`
  // is set.
  ...controllerRoles.map(({ name }) => ({ name: controllerPrefix + name, subjects: [account(name), manager] })),
  { name: 'flotilla:kube-scheduler', subjects: [scheduler] },
  { name: 'flotilla:kube-controller-manager', subjects: [manager] },
  {
    name: 'flotilla:kubelet-api-admins',
    role: 'system:kubelet-api-admin',
    subjects: [group('system:kubelet-api-admins')],
  },
  { name: 'flotilla:dashboard', subjects: [group('system:authenticated')] },
  { name: 'flotilla:host-proxy', subjects: [user('flotilla:host-proxy')] },
  { name: 'flotilla:kube-dns', subjects: [user('system:kube-dns')] },
  { name: 'flotilla:kube-proxy', subjects: [user('system:kube-proxy')] },
];

/** The default RoleBindings. Each `name` has the form `namespace/name`. */
export const namespaceBindings: readonly BindingRow[] = [
  { name: 'kube-public/system:controller:bootstrap-signer', subjects: [account('bootstrap-signer')] },
  {
    name: 'kube-system/system::extension-apiserver-authentication-reader',
    role: 'extension-apiserver-authentication-reader',
    subjects: [manager, scheduler],
  },
  {
    name: 'kube-system/system::leader-locking-kube-controller-manager',
    subjects: [manager, account('kube-controller-manager'), account('leader-election-controller')],
  },
  { name: 'kube-system/system::leader-locking-kube-scheduler', subjects: [scheduler, account('kube-scheduler')] },
  { name: 'kube-system/system:controller:bootstrap-signer', subjects: [account('bootstrap-signer')] },
  { name: 'kube-system/system:controller:cloud-provider', subjects: [account('cloud-provider')] },
  { name: 'kube-system/system:controller:token-cleaner', subjects: [account('token-cleaner')] },
];

/** The user names of the ServiceAccounts that are bound to a controller's role. */
export const controllerAccounts: ReadonlySet<string> = new Set(
  [...clusterBindings, ...namespaceBindings]
    .filter(({ name }) => name.includes(controllerPrefix))
    .flatMap(({ subjects }) => subjects.filter(({ kind }) => kind === 'ServiceAccount'))
    .map(({ name }) => accountUserName({ namespace: 'kube-system', name })),
);

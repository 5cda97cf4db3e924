/** Builds the manifests that install and run an operator. */
import type { KubeObject } from '@flotilla/api';
import { findUnknownOptions } from '@flotilla/base';
import type { ResourceType } from '../client/client.ts';
import { bundleHolders } from '../webhooks/ca-bundles.ts';
import {
  type Installation,
  certificateSecretOf,
  defaultWebhookPort,
  definitionNameOf,
  definitionOf,
  qualifiedName,
  webhookTimeoutSeconds,
} from '../webhooks/names.ts';
import { podEndpointPort } from './endpoints.ts';
import {
  type ControllerDefinition,
  checkControllerOptions,
  hasSetup,
  leaseNamespaceOf,
  rejectProblems,
  unless,
} from './options.ts';
import { buildRoles } from './rbac.ts';
import { ownedKinds, watchedNamespaces } from './triggers.ts';

export interface ManifestOptions {
  /** The image whose command calls `runController`. It must work as user 1000 with a read-only root file system. */
  readonly image: string;
  /** Default: 2. */
  readonly replicas?: number | undefined;
  /** The base URL of webhooks that run outside the cluster, such as `https://127.0.0.1:9443`. Default: the Service. */
  readonly webhookUrl?: string | undefined;
}

/** The objects that manifests are built from. */
interface Plan<T extends KubeObject> extends ManifestOptions {
  readonly operator: ControllerDefinition<T>;
  readonly installation: Installation;
  readonly hasWebhooks: boolean;
}

const serviceName = /^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$/;
const existingNamespaces = new Set(['default', 'kube-system']);

/**
 * Returns the objects that run an operator in its `leaseNamespace`, in the order in which to apply them: the
 * definitions of its own and its owned kinds, a ServiceAccount with its roles, a Deployment, and what its webhooks need.
 * @throws OperatingError `INVALID_OPTIONS`
 */
export function operatorManifests<T extends KubeObject, Watched extends readonly KubeObject[]>(
  operator: ControllerDefinition<T, Watched>,
  options: ManifestOptions,
): readonly KubeObject[] {
  checkControllerOptions<T>(operator);
  rejectProblems(unless(!hasSetup<T>(operator), 'a controller with "setup" declares no kinds to derive roles from'));
  const installation = { name: operator.name, namespace: leaseNamespaceOf(operator) };
  const hasWebhooks = bundleHolders(operator, installation).length > 0;
  const plan: Plan<T> = { ...options, operator, installation, hasWebhooks };
  rejectProblems([...findUnknownOptions(options, ['image', 'replicas', 'webhookUrl']), ...findProblems(plan)]);
  const { namespace } = installation;
  // Deleting the manifests must not delete a namespace that holds anything but the operator.
  const isShared = existingNamespaces.has(namespace) || watchedNamespaces(operator)?.includes(namespace);
  return [
    ...(isShared ? [] : [{ apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } }]),
    ...buildDefinitions(plan),
    { apiVersion: 'v1', kind: 'ServiceAccount', metadata: installation },
    ...buildRoles<T>(operator, installation),
    ...(hasWebhooks ? [{ apiVersion: 'v1', kind: 'Secret', metadata: certificateSecretOf(installation) }] : []),
    ...(hasWebhooks && !plan.webhookUrl ? [buildService(installation)] : []),
    buildDeployment(plan),
    ...(operator.mutate ? [buildAdmission(plan, 'mutate')] : []),
    ...(operator.validate ? [buildAdmission(plan, 'validate')] : []),
  ] as readonly KubeObject[];
}

/** Writes the result of `operatorManifests` to stdout as YAML. */
export async function printManifests<T extends KubeObject, Watched extends readonly KubeObject[]>(
  operator: ControllerDefinition<T, Watched>,
  options: ManifestOptions,
): Promise<void> {
  // The YAML library is loaded on demand, because a running operator doesn't need it.
  const { formatYaml } = await import('@flotilla/base/format-yaml');
  const documents = operatorManifests(operator, options).map((object) => formatYaml(object));
  process.stdout.write(documents.join('---\n'));
}

function findProblems<T extends KubeObject>(plan: Plan<T>): readonly string[] {
  const { operator, installation, image, replicas = 2, webhookUrl } = plan;
  const watched = watchedNamespaces(operator);
  const admits = (operator.validate ?? operator.mutate) !== undefined;
  const exempt = exemptNamespaces(plan).filter((namespace) => admits && watched?.includes(namespace));
  return [
    ...unless(typeof image === 'string' && image !== '', 'image: expected the name of an image'),
    ...unless(Number.isSafeInteger(replicas) && replicas >= 0, 'replicas: expected a whole number'),
    ...unless(webhookUrl === undefined || /^https:\/\/[^?#]+$/.test(webhookUrl), 'webhookUrl: expected https://HOST'),
    ...unless(serviceName.test(installation.name), `name: "${installation.name}" is not a valid name for a Service`),
    // `runController` takes an empty namespace for all namespaces, but an unset variable must not widen the roles.
    ...unless(
      operator.namespace !== '',
      'namespace: "" is not the name of a namespace; for cluster-wide roles, leave the option out',
    ),
    ...unless(
      Boolean(operator.leaseNamespace || watched),
      'set "leaseNamespace" to the namespace in which the operator runs',
    ),
    ...unless(
      exempt.length === 0,
      `a webhook for ${operator.kind.plural} in ${exempt.join(' and ')} could keep the operator from starting: ` +
        'watch neither kube-system nor "leaseNamespace"',
    ),
  ];
}

/** Returns the namespaces whose built-in objects must stay writable while the operator is down. */
function exemptNamespaces<T extends KubeObject>({ operator: { kind }, installation }: Plan<T>): readonly string[] {
  const isBuiltIn = !definitionOf(kind) && (!kind.group.includes('.') || kind.group.endsWith('.k8s.io'));
  return isBuiltIn ? [...new Set(['kube-system', installation.namespace])] : [];
}

function buildClientConfig<T extends KubeObject>({ installation, webhookUrl }: Plan<T>, step: string): object {
  if (webhookUrl) return { url: `${webhookUrl.replace(/\/$/, '')}/${step}` };
  return { service: { ...installation, path: `/${step}`, port: 443 } };
}

function buildDefinitions<T extends KubeObject>(plan: Plan<T>): readonly object[] {
  const { kind: own, convert } = plan.operator;
  const owned = ownedKinds(plan.operator).map(({ kind }) => kind);
  const kinds = new Map<string, ResourceType>([own, ...owned, own].map((kind) => [definitionNameOf(kind), kind]));
  return [...kinds.values()].flatMap((kind) => {
    const definition = definitionOf(kind);
    if (!definition || kind !== own || !convert) return definition ?? [];
    const webhook = { conversionReviewVersions: ['v1'], clientConfig: buildClientConfig(plan, 'convert') };
    return { ...definition, spec: { ...definition.spec, conversion: { strategy: 'Webhook', webhook } } };
  });
}

function buildAdmission<T extends KubeObject>(plan: Plan<T>, step: 'validate' | 'mutate'): object {
  const { kind, webhooks } = plan.operator;
  const name = qualifiedName(plan.installation);
  const key = 'kubernetes.io/metadata.name';
  const watched = kind.namespaced ? watchedNamespaces(plan.operator) : undefined;
  const values = watched ?? exemptNamespaces(plan);
  const matchExpressions = [{ key, operator: watched ? 'In' : 'NotIn', values }];
  const operations = ['CREATE', 'UPDATE'];
  const webhook = {
    name: `${step}.${name}`,
    clientConfig: buildClientConfig(plan, step),
    rules: [{ apiGroups: [kind.group], apiVersions: [kind.version], resources: [kind.plural], operations }],
    ...(values.length > 0 && { namespaceSelector: { matchExpressions } }),
    matchPolicy: 'Equivalent',
    failurePolicy: webhooks?.failurePolicy ?? 'Fail',
    sideEffects: 'None',
    timeoutSeconds: webhookTimeoutSeconds,
    admissionReviewVersions: ['v1'],
  };
  return {
    apiVersion: 'admissionregistration.k8s.io/v1',
    kind: step === 'mutate' ? 'MutatingWebhookConfiguration' : 'ValidatingWebhookConfiguration',
    metadata: { name },
    webhooks: [webhook],
  };
}

const podLabels = ({ name }: Installation): object => ({ 'app.kubernetes.io/name': name });

function buildService(installation: Installation): object {
  const spec = { selector: podLabels(installation), ports: [{ name: 'webhooks', port: 443, targetPort: 'webhooks' }] };
  return { apiVersion: 'v1', kind: 'Service', metadata: installation, spec };
}

function buildDeployment<T extends KubeObject>(plan: Plan<T>): object {
  const { operator, installation, hasWebhooks, image, replicas = 2 } = plan;
  const { name, endpoints = {}, webhooks } = operator;
  const ports = [
    ...(endpoints ? [{ name: 'health', containerPort: endpoints.port || podEndpointPort }] : []),
    ...(hasWebhooks ? [{ name: 'webhooks', containerPort: webhooks?.port || defaultWebhookPort }] : []),
  ];
  const container = {
    name,
    image,
    ports,
    ...(endpoints && {
      readinessProbe: { httpGet: { path: '/readyz', port: 'health' }, periodSeconds: 2 },
      livenessProbe: { httpGet: { path: '/livez', port: 'health' }, failureThreshold: 6 },
    }),
    // The pod keeps serving until the API servers have seen it leave the Service.
    ...(hasWebhooks && { lifecycle: { preStop: { sleep: { seconds: 5 } } } }),
    resources: { requests: { cpu: '50m', memory: '128Mi' } },
    securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: ['ALL'] } },
  };
  const selector = { matchLabels: podLabels(installation) };
  const spread = { maxSkew: 1, topologyKey: 'kubernetes.io/hostname', whenUnsatisfiable: 'ScheduleAnyway' };
  const spec = {
    serviceAccountName: name,
    securityContext: { runAsNonRoot: true, runAsUser: 1000, seccompProfile: { type: 'RuntimeDefault' } },
    topologySpreadConstraints: [{ ...spread, labelSelector: selector }],
    containers: [container],
  };
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: installation,
    spec: { replicas, selector, template: { metadata: { labels: selector.matchLabels }, spec } },
  };
}

/**
 * Checks that the API would accept new pods, by creating them as dry runs: a plain pod, and a replacement for the pods
 * of each workload. Running pods hide such a failure until one of them has to be replaced.
 */
import {
  type DaemonSet,
  type Deployment,
  type Finding,
  type Pod,
  type StatefulSet,
  type StatusReport,
  classifyRejection,
  compileLabelSelector,
  configMaps,
  daemonSets,
  deployments,
  endpointSlices,
  isTerminating,
  matchesLabels,
  mutatingWebhookConfigurations,
  namespaces,
  pods,
  services,
  statefulSets,
  validatingWebhookConfigurations,
} from '@flotilla/api';
import { countReplicas } from '@flotilla/api/explanations';
import { ApiError, isNamespaceTerminating, keyOf, nameKey } from '@flotilla/api-client';
import { counted, findingAbout, mergeReports } from './checks.ts';
import { type Visit, takeFairly } from './inventory.ts';
import { findMissingReference } from './references.ts';

type Workload = Deployment | StatefulSet | DaemonSet;

const maxWorkloads = 30;
const plainPod: Pod = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { namespace: 'default', name: '', generateName: 'flotilla-status-' },
  spec: {
    securityContext: { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } },
    containers: [
      {
        name: 'main',
        image: 'pause:1',
        securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
      },
    ],
  },
};
const webhookRemedy =
  'repair the webhook, or delete its configuration (see `kubectl get validatingwebhookconfigurations,mutatingwebhookconfigurations`)';

export async function checkAdmission(visit: Visit): Promise<StatusReport> {
  const { list } = visit;
  const all: readonly Workload[] = (
    await Promise.all([list(deployments), list(statefulSets), list(daemonSets)])
  ).flat();
  const running = all.filter((one) => !isTerminating(one) && hasReadyPods(one));
  const tried = takeFairly(running, maxWorkloads, (one) => one);
  const [findings, ...reports] = await Promise.all([
    findDeadWebhooks(visit),
    tryWebhooks(tried, visit),
    tryPod(undefined, visit),
    ...tried.map((one) => tryPod(one, visit)),
  ]);
  const skipped = counted(running.length - tried.length, 'more workload').map((rest) => `dry runs for ${rest}`);
  return mergeReports([{ findings, skipped }, ...reports]);
}

const hasReadyPods = (workload: Workload): boolean => countReplicas(workload).ready > 0;

async function tryPod(workload: Workload | undefined, visit: Visit): Promise<StatusReport> {
  const { api, signal } = visit;
  let admitted: Pod;
  try {
    admitted = await api
      .resource(pods)
      .create(workload ? buildReplacement(workload) : plainPod, { dryRun: true, signal });
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return judgeRejection(error, workload);
  }
  const checked = ['the creation of pods'];
  const missing = workload && (await findMissingReference(admitted, visit));
  if (!workload || missing === undefined) return { findings: [], checked };
  const remedy = 'bring that back, or correct the pod template, before a pod ends';
  return {
    findings: [findingAbout(workload, 'pods-rejected', `could not replace its pods: ${missing}`, remedy)],
    checked,
  };
}

async function listWebhookConfigurations({ list }: Visit) {
  return (await Promise.all([list(validatingWebhookConfigurations), list(mutatingWebhookConfigurations)])).flat();
}

/** Makes the API call the webhooks for other kinds that most applications have. Only a failed call counts, not a denial. */
async function tryWebhooks(workloads: readonly Workload[], visit: Visit): Promise<StatusReport> {
  const { api, list, signal } = visit;
  if ((await listWebhookConfigurations(visit)).length === 0) return { findings: [] };
  const names = [
    ...workloads.map(({ metadata }) => metadata.namespace),
    ...(await list(namespaces)).map(({ metadata }) => metadata.name),
  ];
  const [labels, options] = [{ app: 'flotilla-status' }, { dryRun: true, signal }];
  const spec = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: plainPod.spec } };
  const results = await Promise.allSettled(
    [...new Set(names)].slice(0, maxWorkloads).flatMap((namespace) => {
      const metadata = { ...plainPod.metadata, namespace };
      return [
        api.resource(configMaps).create({ apiVersion: 'v1', kind: 'ConfigMap', metadata }, options),
        api.resource(deployments).create({ apiVersion: 'apps/v1', kind: 'Deployment', metadata, spec }, options),
      ];
    }),
  );
  const findings = results
    .flatMap((one) => (one.status === 'rejected' && one.reason instanceof ApiError ? one.reason : []))
    .filter(({ code, status }) => code >= 500 && classifyRejection(status) === 'webhook-failed')
    .map(({ message }) => webhookFinding(`ConfigMaps or Deployments can't be created: ${message}`));
  return { findings };
}

function webhookFinding(cause: string): Finding {
  return { code: 'extension-failing', subject: 'cluster', cause, remedy: webhookRemedy };
}

/** @throws the error if it is no verdict of admission, such as a timeout */
export function judgeRejection(error: ApiError, workload: Workload | undefined): StatusReport {
  const { code = 500 } = error.status;
  const message = error.message.replace(/^pods? "[^"]*" is (forbidden|invalid): /i, '');
  const type = classifyRejection(error.status);
  if (code >= 500 && (type === 'webhook-failed' || type === 'webhook-denied'))
    return { findings: [webhookFinding(`pods can't be created: ${message}`)] };
  if (code >= 500 || [401, 429].includes(code) || type === 'unauthorized') throw error;
  if (!workload) return { findings: [], skipped: [`the creation of a plain pod (${message.slice(0, 200)})`] };
  // A full quota is no problem, because a pod that ends makes room for its replacement.
  if (type === 'quota-exceeded' || code === 409 || isNamespaceTerminating(error)) return { findings: [] };
  const remedy = 'correct its pod template, or what rejects it, before a pod ends';
  return { findings: [findingAbout(workload, 'pods-rejected', `could not replace its pods: ${message}`, remedy)] };
}

function buildReplacement({ kind, metadata: { namespace, name, uid = '' }, spec }: Workload): Pod {
  const { metadata, spec: podSpec } = spec.template;
  const claims = (('volumeClaimTemplates' in spec && spec.volumeClaimTemplates) || []).map(
    (one) => one.metadata?.name ?? '',
  );
  const volumes = [
    ...(podSpec.volumes ?? []).filter((one) => !claims.includes(one.name)),
    ...claims.map((claim) => ({ name: claim, persistentVolumeClaim: { claimName: `${claim}-${name}-0` } })),
  ];
  // Policies often reject pods that have no controller.
  const owner = {
    apiVersion: 'apps/v1',
    kind: kind === 'Deployment' ? 'ReplicaSet' : kind,
    name,
    uid,
    controller: true,
  };
  const { labels, annotations } = metadata ?? {};
  return {
    ...plainPod,
    metadata: { namespace, name: '', generateName: `${name}-`, labels, annotations, ownerReferences: [owner] },
    spec: { ...podSpec, volumes },
  };
}

/** Finds the mandatory webhooks that have no backend. The dry runs call only those for a few kinds. */
async function findDeadWebhooks(visit: Visit): Promise<readonly Finding[]> {
  const { list } = visit;
  const configurations = await listWebhookConfigurations(visit);
  if (configurations.length === 0) return [];
  const [slices, all, allNamespaces] = await Promise.all([list(endpointSlices), list(services), list(namespaces)]);
  const served = new Set([
    ...all.filter(({ spec }) => spec.type === 'ExternalName').map(keyOf),
    ...slices
      .filter(({ endpoints }) => endpoints?.some(({ conditions }) => conditions?.ready !== false))
      .map(({ metadata: { namespace, labels } }) => `${namespace}/${labels?.['kubernetes.io/service-name']}`),
  ]);
  return configurations.flatMap((configuration) =>
    (configuration.webhooks ?? []).flatMap(
      ({ name, failurePolicy, rules = [], namespaceSelector = {}, clientConfig: { service } }) => {
        if (!service || failurePolicy === 'Ignore' || rules.length === 0 || served.has(nameKey(service))) return [];
        const selector = compileLabelSelector(namespaceSelector);
        if (!allNamespaces.some(({ metadata }) => matchesLabels(selector, metadata.labels))) return [];
        const problem = `rejects requests, because the Service ${nameKey(service)} of its webhook ${name} has no ready endpoint`;
        return findingAbout(configuration, 'extension-failing', problem, webhookRemedy);
      },
    ),
  );
}

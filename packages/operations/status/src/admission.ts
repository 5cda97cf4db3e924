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
  daemonSets,
  deployments,
  endpointSlices,
  isTerminating,
  mutatingWebhookConfigurations,
  pods,
  services,
  statefulSets,
  validatingWebhookConfigurations,
} from '@flotilla/api';
import { ApiError, isNamespaceTerminating, keyOf, nameKey } from '@flotilla/api-client';
import { counted, findingAbout, mergeReports } from './checks.ts';
import { type Visit, takeFairly } from './inventory.ts';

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
    tryPod(undefined, visit),
    ...tried.map((one) => tryPod(one, visit)),
  ]);
  const skipped = counted(running.length - tried.length, 'more workload').map((rest) => `dry runs for ${rest}`);
  return mergeReports([{ findings, skipped }, ...reports]);
}

function hasReadyPods({ status }: Workload): boolean {
  return status !== undefined && (('numberReady' in status ? status.numberReady : status.readyReplicas) ?? 0) > 0;
}

async function tryPod(workload: Workload | undefined, { api, signal }: Visit): Promise<StatusReport> {
  try {
    await api.resource(pods).create(workload ? buildReplacement(workload) : plainPod, { dryRun: true, signal });
    return { findings: [], checked: ['the creation of pods'] };
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return judgeRejection(error, workload);
  }
}

/** @throws the error if it is no verdict of admission, such as a timeout */
export function judgeRejection(error: ApiError, workload: Workload | undefined): StatusReport {
  const { code = 500 } = error.status;
  const message = error.message.replace(/^pods? "[^"]*" is (forbidden|invalid): /i, '');
  if (code >= 500 && message.includes('webhook'))
    return {
      findings: [
        {
          code: 'extension-failing',
          subject: 'cluster',
          cause: `pods can't be created: ${message}`,
          remedy: webhookRemedy,
        },
      ],
    };
  if (code >= 500 || [401, 429].includes(code) || message.includes('cannot create resource')) throw error;
  if (!workload) return { findings: [], skipped: [`the creation of a plain pod (${message.slice(0, 200)})`] };
  // A full quota is no problem, because a pod that ends makes room for its replacement.
  if (message.includes('exceeded quota') || code === 409 || isNamespaceTerminating(error)) return { findings: [] };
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

/** Finds the mandatory webhooks that have no backend. The dry runs call only those for pods. */
async function findDeadWebhooks({ list }: Visit): Promise<readonly Finding[]> {
  const configurations = (
    await Promise.all([list(validatingWebhookConfigurations), list(mutatingWebhookConfigurations)])
  ).flat();
  if (configurations.length === 0) return [];
  const [slices, all] = await Promise.all([list(endpointSlices), list(services)]);
  const served = new Set([
    ...all.filter(({ spec }) => spec.type === 'ExternalName').map(keyOf),
    ...slices
      .filter(({ endpoints }) => endpoints?.some(({ conditions }) => conditions?.ready !== false))
      .map(({ metadata: { namespace, labels } }) => `${namespace}/${labels?.['kubernetes.io/service-name']}`),
  ]);
  return configurations.flatMap((configuration) =>
    (configuration.webhooks ?? []).flatMap(({ name, failurePolicy, rules = [], clientConfig: { service } }) => {
      if (!service || failurePolicy === 'Ignore' || rules.length === 0 || served.has(nameKey(service))) return [];
      const problem = `rejects requests, because the Service ${nameKey(service)} of its webhook ${name} has no ready endpoint`;
      return findingAbout(configuration, 'extension-failing', problem, webhookRemedy);
    }),
  );
}

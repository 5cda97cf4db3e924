/**
 * Implements `flotilla why`, which runs the real scheduler's code to explain how each node scores or rejects one pod.
 */
import { type Pod, events, isReady, podSummary, pods } from '@flotilla/api';
import { explainUnreadyPod } from '@flotilla/api/explanations';
import { type ApiClient, keyOf } from '@flotilla/api-client';
import {
  type NodeExplanation,
  amountText,
  explainGroup,
  explainPod,
  collectNominations,
  profileFor,
  loadProfiles,
  readSnapshot,
  buildNodeTable,
} from '@flotilla/scheduler';
import { textTable } from '@flotilla/base';
import { withClient } from '../cluster-choice/with-client.ts';

interface Asked {
  readonly kubeconfig: string;
  readonly pod: string;
  readonly namespace: string;
  /** The path of a KubeSchedulerConfiguration file, or undefined to use Kubernetes' defaults. */
  readonly configFile: string | undefined;
  readonly signal: AbortSignal;
}

export async function whyPod({ kubeconfig, pod: name, namespace, configFile, signal }: Asked): Promise<string> {
  return withClient(kubeconfig, async (client) => {
    const pod = await client.resource(pods).get({ namespace, name }, { signal });
    const snapshot = await readSnapshot(client, signal);
    const profile = profileFor(pod, await loadProfiles(snapshot, configFile));
    const explanations = explainPod(pod, buildNodeTable(snapshot), profile, collectNominations(snapshot));
    const tables = explanationTables(explanations, pod.spec.nodeName);
    const group = explainGroup(pod, snapshot, profile);
    const together = group === undefined ? [] : [group, '', 'The pod alone:'];
    return [
      headline(pod),
      '',
      ...together,
      ...tables,
      ...troubleOnNode(pod),
      ...(await warningsOf(pod, client, signal)),
    ].join('\n');
  });
}

function headline(pod: Pod): string {
  const node = pod.spec.nodeName ?? '';
  if (node !== '') return `${keyOf(pod)} is on ${node}. If it were scheduled now:`;
  const condition = pod.status?.conditions?.find(({ type }) => type === 'PodScheduled');
  return `${keyOf(pod)} has no node yet${condition?.message === undefined ? '.' : `: ${condition.message}`}`;
}

/**
 * For a pod that is scheduled but not ready, returns output lines with the reason that its node reports, such as
 * unsupported fields. Returns no lines for other pods.
 */
function troubleOnNode(pod: Pod): readonly string[] {
  if (!pod.spec.nodeName || isReady(pod) || pod.status?.phase === 'Succeeded') return [];
  // The Warning Events follow in full.
  const why = explainUnreadyPod(pod, { findWarning: () => undefined });
  return ['', `The pod is not ready: ${podSummary(pod).status || 'Pending'}${why ? `: ${why}` : ''}`];
}

/**
 * Returns output lines with the pod's latest Warning event for each reason. Some causes appear only in events. For
 * example, `OnlyOneUser` explains many crash loops, and `FailedResourceClaimCreation` names a missing template.
 */
async function warningsOf({ metadata }: Pod, client: ApiClient, signal: AbortSignal): Promise<readonly string[]> {
  const fieldSelector = `involvedObject.uid=${metadata.uid},type=Warning,reason!=FailedScheduling`;
  const { items } = await client.resource(events).list({ namespace: metadata.namespace, fieldSelector, signal });
  const inOrder = items.toSorted((a, b) => (a.lastTimestamp ?? '').localeCompare(b.lastTimestamp ?? ''));
  const latest = new Map(inOrder.map(({ reason, message }) => [reason, `  ${reason}: ${message}`]));
  return latest.size === 0 ? [] : ['', 'Warnings:', ...latest.values()];
}

function explanationTables(explanations: readonly NodeExplanation[], chosen: string | undefined): readonly string[] {
  const fitting = explanations.filter((one) => one.outcome === 'fits');
  const refusing = explanations.filter((one) => one.outcome === 'rejects');
  const columns = fitting[0]?.scores.map(({ plugin, weight }) => `${plugin}×${weight}`) ?? [];
  const scores = textTable([
    ['NODE', 'TOTAL', ...columns],
    ...fitting.map(({ node, total, scores: parts }) => [
      node === chosen ? `${node} *` : node,
      String(total),
      ...parts.map(({ score }) => String(score)),
    ]),
  ]);
  const rejections = textTable([
    ['NODE', 'REFUSED BY', 'REASON'],
    ...refusing.map(({ node, rejection: { plugin, rejection } }) => {
      const missing = (rejection.shortfalls ?? []).map(amountText).join(', ');
      const detail = missing === '' ? rejection.remedy : `short by ${missing}`;
      return [node, plugin, rejection.reasons.join(', ') + (detail === undefined ? '' : ` (${detail})`)];
    }),
  ]);
  return [...(fitting.length > 0 ? [scores] : []), ...(refusing.length > 0 ? [rejections] : [])];
}

/** Implements `flotilla status` for a local cluster, one that `flotilla up` started. */
import { dirname } from 'node:path';
import { shellWord } from '@flotilla/base';
import type { Finding } from '@flotilla/api';
import { type RunningCluster, isPaused, stateDirectoryAt } from '@flotilla/cluster';
import { type ClusterView, observeCluster, openAdminClients } from '@flotilla/cluster/observe';
import { type CheckContext, checkLocalCluster, sortFindings, storeFindings } from '@flotilla/status';
import { type ShownStatus, renderFindings } from '../view/findings.ts';
import { renderView } from '../view/render.ts';

export async function localStatus(
  running: RunningCluster,
  limits: Pick<CheckContext, 'timeoutMs' | 'clock' | 'signal'>,
): Promise<ShownStatus> {
  const { cluster, configFile, server, storeEndpoints, storeCredential, kubeconfig, processes, ready, pods, pid } =
    running;
  const admin = await openAdminClients({ kubeconfig, store: { endpoints: storeEndpoints, tls: storeCredential } });
  try {
    const view = await observeCluster(admin, limits.signal);
    const context = { api: admin.api, access: admin.access, ...limits };
    const { findings: ofCluster, ...coverage } = ready ? await checkLocalCluster(context) : { findings: [] };
    const findings = sortFindings([...supervisorFindings(running, view, ofCluster), ...ofCluster]);
    const head = `cluster ${cluster} (${configFile}) is ${ready ? 'up' : 'starting'}: ${server}, supervisor process ${pid}`;
    const lines = [head, ...(pods === '' ? [] : [pods]), renderFindings(findings), '', renderView(view, processes)];
    const { members, elections, nodes } = view;
    return {
      findings,
      ...coverage,
      text: lines.join('\n'),
      details: { cluster, server, members, elections, nodes, processes },
    };
  } finally {
    admin.close();
  }
}

/**
 * Returns the findings that do not need an API server: the problems and failing processes that the supervisor has
 * recorded and, if no API server responds, the status that the store members report directly.
 */
function supervisorFindings(
  { kubeconfig, processes, problems = [], ready }: RunningCluster,
  view: ClusterView,
  ofCluster: readonly Finding[],
): readonly Finding[] {
  const state = stateDirectoryAt(dirname(kubeconfig));
  const subject = 'cluster';
  const remedy = `see the logs in ${state.logs}`;
  const findings: Finding[] = problems.map((cause) => ({
    code: 'config-problem',
    subject,
    cause,
    remedy: `correct that, or ${remedy}`,
  }));
  if (!ready) {
    const cause = 'did not check the cluster, because it has not been ready yet';
    return [...findings, { code: 'not-checked', subject, cause, remedy: `wait for it, or ${remedy}` }];
  }
  for (const { name, state: phase } of processes.filter((one) => one.state !== 'ready')) {
    const cause = `the process ${name} is ${phase}`;
    findings.push({ code: 'process-failing', subject: `process/${name}`, cause, remedy: `see ${state.log(name)}` });
  }
  for (const { name, pid } of processes.filter((one) => one.state === 'ready' && one.pid && isPaused(one.pid))) {
    const cause = `the process ${name} is stopped by a signal`;
    findings.push({
      code: 'process-failing',
      subject: `process/${name}`,
      cause,
      remedy: `run \`kill -CONT ${shellWord(String(pid))}\``,
    });
  }
  if (view.apiAnswers || !ofCluster.some(({ code }) => code === 'not-checked')) return findings;
  const members = view.members.map(({ endpoint, status }) => ({ name: '', endpoint, role: status }));
  return [
    ...findings,
    ...(ofCluster.some(({ code }) => code === 'member-unhealthy') ? [] : storeFindings(members)),
    { code: 'api-unavailable', subject, cause: 'no API server answers', remedy },
  ];
}

/**
 * Contains the checks that run at the end of `init` and `join`. They need only the node's credential, so they work the
 * same on servers and workers.
 */
import { existsSync } from 'node:fs';
import type { Finding } from '@flotilla/api';
import { OperatingError, errorMessageOf, ipAddressIn, timeoutSignal, unlessAborted, poll } from '@flotilla/base';
import { type MachineRecord, findLastingProblem, serviceOffsets } from '@flotilla/cluster';
import { probeNamespace, probePodNetwork } from '@flotilla/network';
import { tryContainerdPod, trySandbox } from '@flotilla/runtime';
import { fetchStatus, serviceFindings } from '@flotilla/status';
import { withNodeClient } from '../clients/clients.ts';
import { type MachineContext, machinePids, requireRecord } from '../context.ts';

/**
 * How long the pod network check may keep failing before it gives up. A newly started proxy may need some time to
 * install its first rules.
 */
const stallMs = 20_000;
const serverTimeoutMs = 20_000;
/**
 * The retry limits for the final cluster check. Retries are needed because a new kubelet may not have its serving
 * certificate yet, and a new cluster may not have finished its leader elections.
 */
const settling = { rounds: 4, pauseMs: 1_100, maxMs: 8_000 };

/**
 * Checks that pods on this machine can reach the API and DNS. A fault that other nodes also have is not caused by this
 * machine, and does not fail the check.
 * @throws OperatingError `POD_NETWORK_BLOCKED` if the check fails; the message lists the causes and remedies
 */
export async function checkPodServices(record: MachineRecord, context: MachineContext): Promise<void> {
  const { clock, signal } = context;
  const namespace = `/run/netns/${probeNamespace}`;
  // Flotilla's pod network creates this network namespace for its probes. If the namespace is missing, other CNI
  // plugins manage the pod network. `checkWholeCluster` then reports that the network was not checked.
  if (!existsSync(namespace)) return;
  const { serviceCidr } = record.settings;
  const api = { service: `${ipAddressIn(serviceCidr, serviceOffsets.api)}:443`, servers: [] };
  const dns = { server: ipAddressIn(serviceCidr, serviceOffsets.dns), name: 'kubernetes.default.svc.cluster.local' };
  const options = { namespace, servers: [api.service], peers: [], silentPeers: [], dns, clock, signal };
  let own: readonly Finding[] = [];
  const probe = async (): Promise<string | undefined> => {
    own = serviceFindings(record.nodeName, await probePodNetwork(options), api);
    // The message omits the specific reasons, because `findLastingProblem` would treat any change in the message as
    // progress, and keep waiting.
    return own.length === 0 ? undefined : `pods on ${record.nodeName} do not reach the API or DNS`;
  };
  const waiting = { stallMs, pids: () => machinePids(context), retries: () => false };
  if ((await findLastingProblem(context, probe, waiting)) === undefined) return;
  const all = await askServer(record, context);
  const blamed = own.filter(
    ({ code, subject }) => !all.some((other) => other.code === code && other.subject !== subject),
  );
  if (blamed.length > 0)
    throw new OperatingError(
      'POD_NETWORK_BLOCKED',
      blamed.map(({ cause, remedy }) => `${cause}: ${remedy}`).join('\n'),
    );
}

/**
 * Starts a trial pod, requests the `flotilla status` checks from a server, and returns the findings. The machine's setup is already
 * complete and does not depend on the findings, so this function resolves even if the user interrupts it.
 */
export async function checkWholeCluster(context: MachineContext): Promise<readonly Finding[]> {
  const { clock, signal } = context;
  const record = requireRecord(context.state);
  const mayPass = ({ code, subject }: Finding): boolean =>
    ['leader-missing', 'api-unavailable'].includes(code) ||
    (subject === `node/${record.nodeName}` && /^(kubelet-unreachable|node-(silent|down|not-ready))$/.test(code));
  const ofTrial = await tryPod(record, signal);
  const endMs = clock.monotonicMs() + settling.maxMs;
  let rounds = 0;
  const ask = async (): Promise<readonly Finding[] | undefined> => {
    const findings = await askServer(record, context);
    const isLast = signal.aborted || ++rounds === settling.rounds || clock.monotonicMs() > endMs;
    return isLast || !findings.some(mayPass) ? [...ofTrial, ...findings] : undefined;
  };
  return poll(ask, { clock, interval: settling.pauseMs, wakeSignals: [signal] });
}

async function tryPod({ runtime, nodeName }: MachineRecord, signal: AbortSignal): Promise<readonly Finding[]> {
  const failed = (reason: string, remedy: string): readonly Finding[] => [
    {
      code: 'node-cannot-start-pods',
      subject: `node/${nodeName}`,
      cause: `a trial pod did not start on ${nodeName}: ${reason}`,
      remedy,
    },
  ];
  if (runtime.type !== 'containerd') {
    const trial = await trySandbox();
    return trial.works ? [] : failed(trial.reason, trial.remedy);
  }
  // The first trial may have been removed by the kubelet, which does not know it.
  const reason =
    (await tryContainerdPod(runtime.endpoint, signal)) && (await tryContainerdPod(runtime.endpoint, signal));
  if (reason === undefined || signal.aborted) return [];
  return failed(
    reason,
    'check sandbox_image and the cni section in /etc/containerd/config.toml, and restart containerd',
  );
}

async function askServer(record: MachineRecord, context: MachineContext): Promise<readonly Finding[]> {
  const late = timeoutSignal(serverTimeoutMs);
  const signal = AbortSignal.any([context.signal, late]);
  const remedy = 'run `flotilla status` on a server';
  try {
    const asking = withNodeClient({ ...context, signal }, record, (_, access) => fetchStatus(access, signal));
    const cause = 'did not check the cluster: its API server does not report its findings to this node';
    return (
      (await unlessAborted(asking, signal))?.findings ?? [{ code: 'not-checked', subject: 'cluster', cause, remedy }]
    );
  } catch (error) {
    if (context.signal.aborted)
      return [
        {
          code: 'not-checked',
          subject: 'cluster',
          cause: 'did not check the cluster: the command was cut short',
          remedy,
        },
      ];
    const reason = late.aborted ? `no answer within ${serverTimeoutMs / 1000} s` : errorMessageOf(error);
    return [
      {
        code: 'api-unavailable',
        subject: 'cluster',
        cause: `no API server has checked the cluster: ${reason}`,
        remedy,
      },
    ];
  }
}

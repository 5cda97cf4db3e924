/** The checks with which `init` and `join` end. They need only the node's credential, so they are the same on a worker. */
import { existsSync } from 'node:fs';
import type { Finding } from '@flotilla/api';
import { OperatingError, errorMessageOf, ipAddressIn, sleep, timeoutSignal, unlessAborted } from '@flotilla/base';
import { type MachineRecord, findLastingProblem, serviceOffsets } from '@flotilla/cluster';
import { fetchFindings, serviceFindings } from '@flotilla/cluster/status';
import { probeNamespace, probePodNetwork } from '@flotilla/network';
import { withNodeClient } from '../clients/clients.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { machinePids } from '../context.ts';

/** A new proxy may need a while for its first rules. */
const stallMs = 20_000;
const serverTimeoutMs = 20_000;
/** A kubelet that has just started waits for its serving certificate, and a new cluster for its leaders. */
const settling = { rounds: 4, pauseMs: 1_100, maxMs: 8_000 };

/**
 * Checks that this machine's pods reach the API and DNS. A fault that other nodes have too is not this machine's, and passes.
 * @throws OperatingError `POD_NETWORK_BLOCKED`, with the causes and remedies
 */
export async function checkPodServices(record: MachineRecord, context: MachineContext): Promise<void> {
  const { clock, signal } = context;
  const namespace = `/run/netns/${probeNamespace}`;
  // Other CNI plugins own the pod network then, and `checkWholeCluster` says that it was not checked.
  if (!existsSync(namespace)) return;
  const { serviceCidr } = record.settings;
  const api = { service: `${ipAddressIn(serviceCidr, serviceOffsets.api)}:443`, servers: [] };
  const dns = { server: ipAddressIn(serviceCidr, serviceOffsets.dns), name: 'kubernetes.default.svc.cluster.local' };
  const options = { namespace, servers: [api.service], peers: [], silentPeers: [], dns, clock, signal };
  let own: readonly Finding[] = [];
  const probe = async (): Promise<string | undefined> => {
    own = serviceFindings(record.nodeName, await probePodNetwork(options), api);
    // The reasons are left out, because a new one would count as progress.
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
 * Lets a server make the checks of `flotilla status`. What they find does not concern the set-up, which is complete. So this also resolves
 * when the user interrupts it.
 */
export async function checkWholeCluster(context: MachineContext): Promise<readonly Finding[]> {
  const { clock, signal } = context;
  const record = requireRecord(context.state);
  const mayPass = ({ code, subject }: Finding): boolean =>
    ['leader-missing', 'api-unavailable'].includes(code) ||
    (subject === `node/${record.nodeName}` && /^(kubelet-unreachable|node-(silent|down|not-ready))$/.test(code));
  const endMs = clock.monotonicMs() + settling.maxMs;
  for (let round = 1; ; round++) {
    const findings = await askServer(record, context);
    if (signal.aborted || round === settling.rounds || clock.monotonicMs() > endMs || !findings.some(mayPass))
      return findings;
    await sleep(clock, settling.pauseMs, signal);
  }
}

async function askServer(record: MachineRecord, context: MachineContext): Promise<readonly Finding[]> {
  const late = timeoutSignal(serverTimeoutMs);
  const signal = AbortSignal.any([context.signal, late]);
  const remedy = 'run `flotilla status` on a server';
  try {
    const asking = withNodeClient({ ...context, signal }, record, (_, access) => fetchFindings(access, signal));
    const cause = 'did not check the cluster: its API server runs an older Flotilla';
    return (await unlessAborted(asking, signal)) ?? [{ code: 'not-checked', subject: 'cluster', cause, remedy }];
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

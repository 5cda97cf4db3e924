/**
 * Injects a "sickness", which degrades a machine while it stays up, and checks that `flotilla status` reports the
 * cause.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Finding, FindingCode } from '@flotilla/api';
import { flushAndBreakNft } from '../../e2e/security/pod-links/attacks.ts';
import type { Host } from '../../support/hosts/host.ts';
import type { Hosts } from '../../support/hosts/hosts.ts';
import type { Heal } from '../../support/hosts/network.ts';

export type Sickness = { readonly machine: string } & (
  | { readonly kind: 'slow' | 'full' | 'flush' }
  | { readonly kind: 'port'; readonly port: 10244 | 6443 | 10250 }
);

/** The state of the workload at one moment while a machine is degraded. */
export interface Observation {
  readonly atMs: number;
  readonly isWorkloadFailing: boolean;
  /** The findings of `flotilla status`, if it was run at this moment. */
  readonly findings?: readonly Finding[] | undefined;
}

/**
 * `flotilla status` must report an injected fault once the workload has been failing for this many milliseconds. By the
 * end of the fault, the command must report the fault even if the workload is not failing.
 */
const graceMs = 30_000;
const sicknessMs = 45_000;

export async function beginSickness(sickness: Sickness, host: Host, hosts: Hosts): Promise<Heal> {
  switch (sickness.kind) {
    case 'slow': {
      // Start a busy loop as well, because a CPU limit alone would not slow down an idle machine.
      const hog = host.start(['sh', '-c', 'while :; do :; done']);
      host.limitCpu(0.03);
      return async () => {
        host.limitCpu(Infinity);
        await hog.stop('SIGKILL');
      };
    }
    case 'full':
      return await host.fillDisk();
    case 'flush': {
      // Flush the nftables rules and also make the `nft` command fail. Otherwise Flotilla would restore the rules
      // within a second.
      const heal = await flushAndBreakNft(host);
      return async () => void (await heal());
    }
    case 'port':
      return await hosts.blockPort(host, sickness.port === 10244 ? 'udp' : 'tcp', sickness.port);
  }
}

const portCodes = { 10244: 'pod-network-blocked', 6443: 'api-server-blocked', 10250: 'kubelet-unreachable' } as const;

/** Returns the code of the finding that `flotilla status` must report for the given fault. */
export function expectedCode(sickness: Sickness): FindingCode {
  if (sickness.kind === 'port') return portCodes[sickness.port];
  return ({ slow: 'node-starved', full: 'disk-full', flush: 'rules-missing' } as const)[sickness.kind];
}

/** True if the workload has failed at every observation of the last 30 s. */
export function hasFailedForLong(observations: readonly Observation[]): boolean {
  const first = observations[observations.findLastIndex(({ isWorkloadFailing }) => !isWorkloadFailing) + 1];
  return first !== undefined && (observations.at(-1)?.atMs ?? 0) - first.atMs >= graceMs;
}

/**
 * Returns one line for each observation at which `flotilla status` should have reported the injected fault, but did
 * not.
 */
export function unnamedCauses(sickness: Sickness, observations: readonly Observation[]): readonly string[] {
  const [code, subject] = [expectedCode(sickness), `node/${sickness.machine}`];
  return observations.flatMap(({ atMs, findings }, index) => {
    const isDue = index === observations.length - 1 || hasFailedForLong(observations.slice(0, index + 1));
    if (!isDue || findings?.some((one) => one.code === code && one.subject === subject) === true) return [];
    const said = findings?.map(({ cause }) => cause).join('; ') ?? 'it was not run';
    return `after ${Math.round(atMs / 1_000)} s it does not report ${code} of ${subject}: ${said || 'all is well'}`;
  });
}

/** Runs `flotilla status` on a host and returns its findings. Rejects if the exit code contradicts the findings. */
export async function readFindings(host: Host): Promise<readonly Finding[]> {
  const { code, stdout, stderr } = await host.flotilla('status', '-o', 'json');
  if (stdout === '') throw new Error(`status on ${host.name} exited with ${code}: ${stderr}`);
  const { findings } = JSON.parse(stdout) as { findings: readonly Finding[] };
  if (code !== (findings.length === 0 ? 0 : 1)) throw new Error(`status exited with ${code}: ${stdout}`);
  return findings;
}

/**
 * Samples the workload every 2 s while a machine is degraded. Also runs `flotilla status` on the `observer` host
 * whenever it must report the fault: when the workload has been failing for `graceMs`, and at the last sample.
 */
export async function observeSickness(observer: Host, isFailing: () => boolean): Promise<readonly Observation[]> {
  const startMs = performance.now();
  const observations: Observation[] = [];
  for (let isLast = false; !isLast;) {
    await delay(2_000);
    const seen = { atMs: performance.now() - startMs, isWorkloadFailing: isFailing() };
    isLast = seen.atMs >= sicknessMs;
    const isDue = isLast || hasFailedForLong([...observations, seen]);
    observations.push({ ...seen, findings: isDue ? await readFindings(observer) : undefined });
  }
  return observations;
}

/**
 * A test of `flotilla status` on a running cluster of machines, and functions that other tests use to wait for its
 * findings.
 */
import type { Finding } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { readFindings } from '../../chaos/cluster/sickness.ts';
import type { Host } from '../../support/hosts/host.ts';
import { type Machine, stateDirectory } from './machines.ts';

export const describeFindings = (findings: readonly Finding[]): readonly string[] =>
  findings.map(({ code, subject }) => `${code} ${subject}`);

/**
 * Waits until `flotilla status` reports all `wanted` findings, each written as `CODE SUBJECT`. If `wanted` is empty,
 * waits until there are no findings. Returns the last findings.
 */
export async function untilFindings(host: Host, ...wanted: readonly string[]): Promise<readonly Finding[]> {
  let findings: readonly Finding[] = [];
  const isThere = async (): Promise<boolean> => {
    findings = await readFindings(host);
    return wanted.length === 0
      ? findings.length === 0
      : wanted.every((one) => describeFindings(findings).includes(one));
  };
  await until(`status on ${host.name} reports ${wanted.join(', ') || 'nothing'}`, isThere, { pauseMs: 2_000 }).catch(
    (cause: unknown) => {
      throw new Error(`${String(cause)}; it reports ${JSON.stringify(findings)}`, { cause });
    },
  );
  return findings;
}

/**
 * Drops all packets that a machine's pods send to the machine itself, like a firewall that Flotilla cannot configure.
 * Returns a function that removes the rule.
 */
export async function dropPodInput(host: Host): Promise<() => Promise<string>> {
  await host.sh(
    "nft 'table ip strict { chain in { type filter hook input priority 10; ip saddr 10.244.0.0/16 drop; }; }'",
  );
  return () => host.sh('nft delete table ip strict');
}

export async function testStatus(t: Test, server: Machine, worker: Machine): Promise<void> {
  await t.test(
    'a firewall that blocks pods from reaching DNS is reported in the metrics, and by flotilla status on both a server and a worker',
    async (t) => {
      t.match(worker.daemon.output(), /checking the cluster\n[^]*^(All is well|[!?] )/m, 'join ends with the checks');
      await untilFindings(server.host);
      t.teardown(await dropPodInput(worker.host));
      const subject = `node/${worker.host.name}`;
      await untilFindings(worker.host, `dns-unreachable ${subject}`);
      const scrape = `kubectl --kubeconfig ${stateDirectory}/kubeconfig get --raw /metrics/findings`;
      const series = `\nflotilla_status_findings{code="dns-unreachable",subject="${subject}"} 1`;
      const lines = /^! pods on w do not reach the cluster's DNS .*\n {2}To do: let the firewall of w /m;
      let metrics = '';
      // Poll for the findings, because on a busy machine a probe can time out and is then reported as not performed.
      await Promise.all([
        until('the metrics name it', async () => (metrics = await server.host.sh(scrape)).includes(series)),
        until('the server names it', async () => lines.test((await server.host.flotilla('status')).stdout)),
      ]);
      t.match(metrics, '\nflotilla_status_healthy 0\n');
    },
  );
}

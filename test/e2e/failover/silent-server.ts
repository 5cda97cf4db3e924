/** The steps that the test and the benchmarks of a silent leading server share. */
import { readFileSync } from 'node:fs';
import { type ElectionReport, type ElectionStatus, deployments, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import type { Hosts } from '../../support/hosts/hosts.ts';
import {
  type Machine,
  type MachineCluster,
  createToken,
  describeMembers,
  eventually,
  startMachine,
  stateDirectory,
} from '../machines/machines.ts';
import { kubectlOn } from '../machines/web-workload.ts';

/**
 * Starts the servers `a`, `b` and `c`. `a` leads all elections.
 * @param config the content of each server's config file. Default: there is none.
 */
export async function startServers(hosts: Hosts, config?: string): Promise<MachineCluster['servers']> {
  const [a, b, c] = await Promise.all([hosts.add('a'), hosts.add('b'), hosts.add('c')]);
  for (const host of config === undefined ? [] : [a, b, c])
    await host.sh('mkdir -p /etc/flotilla; echo "$1" >/etc/flotilla/config.yaml', config ?? '');
  const first = startMachine(a, 'init');
  await first.ready();
  const [second, third] = [await createToken(first, 'server'), await createToken(first, 'server')];
  const servers = [first, startMachine(b, 'join', second), startMachine(c, 'join', third)] as const;
  await Promise.all(servers.map((server) => server.ready()));
  return servers;
}

export async function electionNamed({ host }: Machine, name: string): Promise<ElectionStatus | undefined> {
  const { elections } = JSON.parse(await kubectlOn(host)('get', '--raw', '/flotilla/elections')) as ElectionReport;
  return elections.find((election) => election.name === name);
}

/** Waits until the store has three voters, and each server's scheduler and controller manager campaign. */
export async function untilAllCampaign([first]: MachineCluster['servers']): Promise<void> {
  await eventually('there are three voters', async () =>
    (await describeMembers(first)).every((member) => member.endsWith(' voter')),
  );
  for (const name of ['kube-scheduler', 'kube-controller-manager'])
    await eventually(`${name} has three candidates`, async () => (await electionNamed(first, name))?.candidates === 3);
}

/** Returns the log of the component that watches the leading servers. */
export function leaderWatchLog({ host }: Machine): string {
  return readFileSync(host.path(`${stateDirectory}/logs/control-plane.log`), 'utf8')
    .split('\n')
    .filter((line) => line.includes('leading server'))
    .join('\n');
}

/** Returns a Deployment whose pods sleep. */
export function sleepingDeployment(name: string, replicas = 1) {
  const containers = [{ name: 'sleep', image: 'none', command: ['sleep', '7654321'] }];
  const template = { metadata: { labels: { app: name } }, spec: { containers, terminationGracePeriodSeconds: 0 } };
  const spec = { replicas, selector: { matchLabels: { app: name } }, template };
  return { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { namespace: 'default', name }, spec } as const;
}

/** Creates a Deployment and waits until its pod has a node, which takes both a controller manager and a scheduler. */
export async function bindNewPod(api: ApiClient, name: string): Promise<void> {
  const patch = { type: 'application/apply-patch+yaml', body: sleepingDeployment(name) } as const;
  const polling = { pauseMs: 50, maxPauseMs: 50, retryOn: () => true };
  const create = () => api.resource(deployments).patch(patch.body.metadata, patch, { fieldManager: 'test' });
  await until(`${name} is created`, create, polling);
  const list = () => api.resource(pods).list({ namespace: 'default', labelSelector: `app=${name}` });
  await until(`${name} has a bound pod`, async () => (await list()).items.some(({ spec }) => spec.nodeName), polling);
}

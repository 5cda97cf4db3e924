/** Starts a store of three members: Flotilla's, or etcd. */
import { createEtcdClient } from '@flotilla/store-client';
import { clampInteger, maintenanceService } from '@flotilla/wire';
import { until } from '@flotilla/base/test/support/until';
import type { Teardown } from '#support/cluster.js';
import { programPath } from '#support/programs.js';
import { etcd, flotillaStore, spawnMembers, untilWhole } from '../../members.ts';
import type { Launch, Site } from '../target.ts';
import type { BystanderOptions } from './bystander.ts';
import { Client } from './client.ts';

export interface StoreSite extends Site {
  /** The leader's address, and a client of it. Once authentication is enabled, the client's token is root's. */
  readonly endpoint: string;
  readonly client: Client;
  /** Logs in as root, if authentication has been enabled. */
  logIn?: (client: Client) => Promise<void>;
}

export async function startStoreSite(scope: Teardown, { side, launcherFor }: Launch): Promise<StoreSite> {
  const command = side === 'flotilla' ? flotillaStore() : etcd(programPath('etcd'));
  const members = spawnMembers(scope, { ...command, launcherFor });
  const { endpoints } = members;
  const observer = createEtcdClient({ endpoints });
  scope.teardown(() => observer.close());
  const endpoint = endpoints[await untilWhole(observer)] ?? '';
  const pids = (): number[] => endpoints.map((_, index) => members.pidOf(index));
  const termOf = async (at: string): Promise<number> => {
    const client = new Client(scope, at);
    await site.logIn?.(client);
    const { raftTerm, errors } = await client.call(maintenanceService.Status, {});
    if (errors.length > 0) throw new Error(errors.join());
    return clampInteger(raftTerm);
  };
  const site: StoreSite = {
    endpoint,
    client: new Client(scope, endpoint),
    pids,
    bystander() {
      const options: BystanderOptions = { target: endpoint, token: site.client.token };
      return Promise.resolve({ module: new URL('bystander.js', import.meta.url).href, options });
    },
    async check() {
      for (const each of endpoints) if ((await termOf(each)) !== term) throw new Error('there was an election');
    },
    async restart() {
      for (const pid of pids()) process.kill(pid, 'SIGKILL');
      await Promise.all(pids().map((pid, index) => members.bringBack(index, pid)));
      for (const each of endpoints) await until(`${each} serves`, () => termOf(each).then(Boolean, () => false));
    },
  };
  const term = await termOf(endpoint);
  return site;
}

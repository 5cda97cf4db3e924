/** Starts one API server on a store of one member: Flotilla's, or kube-apiserver on etcd. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { until } from '@flotilla/base/test/support/until';
import { type EtcdClient, createEtcdClient } from '@flotilla/store-client';
import { type Teardown, flotillaCommand } from '#support/cluster.js';
import { kubernetesProgram, programPath } from '#support/programs.js';
import {
  apiServerFlags,
  isServed,
  readConnectionOptions,
  startProgram,
  writeCredentials,
} from '../../kubernetes/control-planes.ts';
import { etcd, flotillaStore, startMembers, untilWhole } from '../../members.ts';
import type { Launch, Side, Site } from '../target.ts';
import { type Client, openClient } from './client.ts';

export interface ApiSite extends Site {
  readonly side: Side;
  /** The address of the API server, and an administrator's credentials. */
  readonly options: ConnectionOptions;
  /** The files of the server's certificate, which a webhook may also use. */
  readonly serving: Readonly<Record<'ca' | 'certificate' | 'key', string>>;
  /** An administrator's client for setting up. */
  readonly admin: Client;
  readonly store: EtcdClient;
  /** Closes together with the servers. */
  readonly scope: Teardown;
}

export async function startApiSite(scope: Teardown, { side, launcherFor }: Launch): Promise<ApiSite> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-bench-'));
  scope.teardown(() => rmSync(directory, { recursive: true }));
  const serving = await writeCredentials(directory);
  const options = await readConnectionOptions(serving.kubeconfig);
  const member = side === 'flotilla' ? flotillaStore() : etcd(programPath('etcd'));
  const members = await startMembers(scope, { ...member, launcherFor }, 1);
  const store = createEtcdClient({ endpoints: members.endpoints });
  scope.teardown(() => store.close());
  const command =
    side === 'flotilla'
      ? [process.execPath, flotillaCommand, 'apiserver', '--secure-port=6443']
      : [kubernetesProgram('kube-apiserver'), '--advertise-address=192.0.2.1'];
  const start = async () => {
    const program = startProgram(scope, [...launcherFor('api'), ...command, ...apiServerFlags(serving, members)]);
    for (const path of ['/readyz', '/api/v1/namespaces/default'])
      await until(`${path} is served`, () => (program.assertRunning(), isServed(options, path)));
    return program;
  };
  const server = await start();
  return {
    side,
    options,
    serving,
    store,
    scope,
    admin: openClient(scope, options, 'HTTP/1.1'),
    pids: () => [server.pid, members.pidOf(0)],
    bystander: () =>
      Promise.resolve({ module: new URL('bystander.js', import.meta.url).href, options: serving.kubeconfig }),
    async check() {
      server.assertRunning();
      if (!(await isServed(options, '/api/v1/namespaces/default'))) throw new Error('the API server does not serve');
    },
    async restart() {
      await server.stop();
      process.kill(members.pidOf(0), 'SIGKILL');
      await members.bringBack(0, members.pidOf(0));
      await untilWhole(store);
      await start();
    },
  };
}

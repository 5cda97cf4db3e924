/**
 * Starts the `multicluster` add-on, which runs in a parent cluster. Its API objects are installed with the
 * administrator's client. The hub and the controller each run as a dedicated user.
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, type Server, createServer } from 'node:net';
import { apiServiceName, apiServices } from '@flotilla/api';
import { type ApiClient, loadKubeconfig, unlessNotFound } from '@flotilla/api-client';
import { type Running, endAfter, endAll, errorMessageOf } from '@flotilla/base';
import * as addon from '@flotilla/multicluster';
import type { CertificateFiles } from '../../pki/cluster-certificates.ts';
import { loopback } from '../../spec.ts';
import { addonRights } from '../../objects/addon-rights.ts';
import { isAddonOff } from '../addon-watch.ts';
import { createReplication, startWithClient } from '@flotilla/api-client/daemon';
import type { CapacityOptions } from './capacity.ts';
import { type Component, type ComponentContext, adminApi } from '../../manager/component.ts';
import { ensureObject, keepObjects } from '../../objects/ensure-object.ts';

export interface MulticlusterOptions extends CapacityOptions {
  readonly hub: Pick<CapacityOptions, 'kubeconfig' | 'userName'> & {
    /** The loopback port on which the hub listens. It is the same on all servers. 0 picks a free port. */
    readonly port: number;
    readonly serving: CertificateFiles;
    readonly frontProxyAuthority: string;
  };
}

export const multicluster: Component<MulticlusterOptions> = {
  async start({ kubeconfig, userName, hub, replicas, ...candidate }, context) {
    const [admin, logger, { clock }] = [adminApi(context), context.logger(), context];
    const { electionName, controllerRules } = addon;
    const installation = [
      ...addonRights({ name: userName, electionName, controllerRules }),
      ...addon.hubInstallationObjects({ controller: userName, hub: hub.userName }),
    ];
    for (const wanted of installation) await ensureObject(admin, wanted);

    const access = await loadKubeconfig(hub.kubeconfig);
    const read = (file: string): string => readFileSync(file, 'utf8');
    const tls = { cert: read(hub.serving.certificate), key: read(hub.serving.key), ca: read(hub.frontProxyAuthority) };
    const listener = await listen(hub.port, context);
    const { port } = listener.address() as AddressInfo;
    const parts: Running[] = [];
    const close = () => endAll([() => void listener.close(), ...parts.map((part) => () => part.close())]);
    const replication = createReplication(replicas);
    const common = { ...candidate, clock, logger };
    try {
      parts.push(
        await startWithClient(
          {
            kubeconfig,
            transport: 'grpc',
            fieldManager: 'clusternet-controller',
            campaigns: true,
          },
          (client) => Promise.resolve(addon.startParentController({ ...common, client, replication })),
        ),
      );
      parts.push(
        await startWithClient(
          { kubeconfig: hub.kubeconfig, transport: 'grpc', fieldManager: 'clusternet-hub' },
          (client) =>
            Promise.resolve(addon.startHub({ ...common, client, access, listener, tls, userName: hub.userName })),
        ),
      );
    } catch (error) {
      return await endAfter(error, [close]);
    }
    parts.push(await keepObjects(addon.hubRegistration({ port, authority: access.tls?.ca ?? '' }), context));
    return {
      stopped: Promise.race(parts.map(({ stopped }) => stopped)),
      async close() {
        await close();
        await unregisterIfDisabled(admin).catch((error: unknown) => {
          logger.warn("failed to check whether the hub's APIServices must be deleted", {
            reason: errorMessageOf(error),
          });
        });
      },
    };
  },
};

/**
 * Opens the hub's listener on the loopback address. With the sandbox runtime, the listener is opened inside the
 * cluster's network namespace, because a local cluster's API servers connect from there.
 */
async function listen(port: number, { shared }: ComponentContext): Promise<Server> {
  if (shared.clusterNetwork) return await shared.clusterNetwork.listen({ host: loopback, port });
  const server = createServer().listen(port, loopback);
  await once(server, 'listening');
  return server;
}

/**
 * Deletes the hub's APIServices if the add-on has been disabled. An unavailable APIService would block the deletion of
 * namespaces.
 */
async function unregisterIfDisabled(admin: ApiClient): Promise<void> {
  if (!(await isAddonOff(admin, addon.parentAddon))) return;
  for (const api of addon.hubApis)
    await unlessNotFound(admin.resource(apiServices).delete({ name: apiServiceName(api) }));
}

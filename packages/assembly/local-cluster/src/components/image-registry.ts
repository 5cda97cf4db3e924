/**
 * Implements the `registry` add-on. It serves the local image store as a registry on `localhost`, and publishes the
 * address in a ConfigMap for tools to discover.
 */
import { existsSync, readFileSync } from 'node:fs';
import { configMaps, registryHosting, registryHostingData } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { type Clock, OperatingError, errorMessageOf, timeoutSignal, tolerateAsync } from '@flotilla/base';
import { type Component, type ComponentContext, adminApi, isAddonOff } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { keepObjects } from '@flotilla/cluster/objects';
import { defaultImageDirectory } from '@flotilla/oci';
import { type RegistryServer, startRegistryServer } from '@flotilla/oci/server';

export interface ImageRegistryOptions {
  /** The file in which the registry's port is saved. The port must stay the same because it is part of image names. */
  readonly portFile: string;
}

/** The registry's default port, which is the one used in kind's guide to local registries. */
const defaultPort = 5001;
const withdrawTimeoutMs = 2_000;

export const imageRegistry: Component<ImageRegistryOptions> = {
  async start({ portFile }, context) {
    const remembered = readPort(portFile);
    const server = await serveFrom(remembered ?? defaultPort, context.clock);
    const { port } = server;
    try {
      if (remembered === undefined) replaceFile(portFile, `${port}\n`, { flush: true });
    } catch (error) {
      await server.close();
      throw error;
    }
    const moved =
      (remembered ?? port) === port
        ? undefined
        : `the registry is at localhost:${port}, because its port ${remembered} is in use: free that, or change it in ${portFile}, and restart`;
    const hosting = await keepObjects(
      [{ type: configMaps, object: { metadata: registryHosting, data: registryHostingData(`localhost:${port}`) } }],
      { ...context, onProblem: (problem) => context.onProblem?.(problem ?? moved) },
    );
    return {
      stopped: hosting.stopped,
      async close() {
        await Promise.all([hosting.close(), server.close()]);
        await withdrawIfDisabled(context).catch((error: unknown) =>
          context.logger().warn('failed to delete the ConfigMap of the registry', { reason: errorMessageOf(error) }),
        );
      },
    };
  },
};

function readPort(file: string): number | undefined {
  if (!existsSync(file)) return undefined;
  const port = Number(readFileSync(file, 'utf8'));
  if (Number.isInteger(port) && port > 0 && port < 65_536) return port;
  throw new OperatingError('STATE_BROKEN', `${file} must hold a port number: correct it, or remove it`);
}

/** Starts the registry server on the first free port, counting up from `firstPort`. */
async function serveFrom(firstPort: number, clock: Clock): Promise<RegistryServer> {
  for (let port = firstPort; ; port++) {
    const server = await tolerateAsync(['EADDRINUSE'], () =>
      startRegistryServer({ directory: defaultImageDirectory(), port, clock }),
    );
    if (server) return server;
  }
}

async function withdrawIfDisabled(context: ComponentContext): Promise<void> {
  const api = adminApi(context);
  if (!(await isAddonOff(api, 'registry'))) return;
  await unlessNotFound(
    api.resource(configMaps).delete(registryHosting, {}, { signal: timeoutSignal(withdrawTimeoutMs) }),
  );
}

/**
 * Fetches shared images from a cluster's API servers. Each API server acts as a read-only registry that serves images
 * by digest.
 */
import { type Clock, OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { ImageServers } from '@flotilla/cri';
import { parseImageName } from '../format/image-name.ts';
import type { SharedImage } from '../format/shared-images.ts';
import { type RegistryClient, createRegistryClient } from './client.ts';

interface Context {
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/**
 * How long a server may send nothing before its connection is given up. A server that loses power does not close its
 * connections, and the other servers have the same images.
 */
const idleTimeoutMs = 15_000;

/**
 * Calls `use` with a registry client for each API server in turn, until one call succeeds.
 * @throws OperatingError `IMAGE_PULL_FAILED` if all calls fail; the message lists the error of each server
 */
export async function fromAnyServer<T>(
  { addresses, tls }: ImageServers,
  { clock, signal }: Context,
  use: (registry: RegistryClient) => Promise<T>,
): Promise<T> {
  const failures: string[] = [];
  for (const address of addresses) {
    const registry = clientOf(address, tls, clock);
    try {
      return await use(registry);
    } catch (error) {
      signal.throwIfAborted();
      failures.push(`${address}: ${errorMessageOf(error)}`);
    } finally {
      await registry.close();
    }
  }
  const message = `no server delivered the image (${failures.join('; ')}); if it is lost, load it on a server again`;
  throw new OperatingError('IMAGE_PULL_FAILED', message);
}

/**
 * Returns the addresses of the servers that are reachable but do not have the image. Checking the manifest is enough,
 * because a server stores it last.
 */
export async function serversWithout(
  { name, digest }: SharedImage,
  { addresses, tls }: ImageServers,
  { clock, signal }: Context,
): Promise<readonly string[]> {
  const lacking = addresses.map(async (address) => {
    const registry = clientOf(address, tls, clock);
    try {
      await registry.manifest({ name: parseImageName(name), auth: undefined, signal }, digest);
      return [];
    } catch (error) {
      signal.throwIfAborted();
      return errorCodeOf(error) === 'REGISTRY_UNAVAILABLE' ? [] : [address];
    } finally {
      await registry.close();
    }
  });
  return (await Promise.all(lacking)).flat();
}

function clientOf(address: string, tls: ImageServers['tls'], clock: Clock): RegistryClient {
  const settings = {
    endpointsOf: () => [{ base: `https://${address}/flotilla/images`, mirrorOf: undefined }],
    tlsOf: () => ({ ...tls, isOnlyCa: true }) as const,
    credentialsOf: () => undefined,
    allowsLoopback: () => true,
  };
  // The environment is empty so that the machine's HTTP proxy, which is meant for external hosts, is not used for API
  // servers.
  return createRegistryClient({ settings, gatewaySocket: undefined, env: {}, clock, idleTimeoutMs });
}

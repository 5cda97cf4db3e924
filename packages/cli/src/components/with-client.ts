/** A component that is a client of an API server: opens its client, and closes it after the component. */
import { hostname } from 'node:os';
import { type ApiClient, type ApiClientOptions, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { Started } from './component.ts';

export interface ClientFlags {
  readonly kubeconfig: string | undefined;
  readonly transport: string;
  /** Default: `builtin`. */
  readonly grpcEngine?: ApiClientOptions['grpcEngine'];
  readonly fieldManager: string;
}

/** @throws OperatingError `INVALID_OPTIONS` without a kubeconfig, and what `start` throws */
export async function startWithClient(
  { kubeconfig, transport, grpcEngine = 'builtin', fieldManager }: ClientFlags,
  start: (client: ApiClient) => Promise<Started>,
): Promise<Started> {
  if (kubeconfig === undefined) throw withoutKubeconfig();
  const server = await loadKubeconfig(kubeconfig);
  return startOver(
    createApiClient({ ...server, transport: transportNamed(transport), grpcEngine, fieldManager }),
    start,
  );
}

export function withoutKubeconfig(): OperatingError {
  const message = '--kubeconfig is required: it names the API server and the credential for it';
  return new OperatingError('INVALID_OPTIONS', message);
}

/** Reads a checked `--api-transport`. */
export function transportNamed(flag: string): 'grpc' | 'rest' {
  return flag === 'rest' ? 'rest' : 'grpc';
}

/** Closes the client after the component, or when the component does not start. */
export async function startOver(client: ApiClient, start: (client: ApiClient) => Promise<Started>): Promise<Started> {
  try {
    const running = await start(client);
    return {
      stopped: running.stopped,
      ...(running.ready && { ready: running.ready }),
      ...(running.endsWithinMs !== undefined && { endsWithinMs: running.endsWithinMs }),
      async close() {
        await running.close();
        client.close();
      },
    };
  } catch (error) {
    client.close();
    throw error;
  }
}

/** The default name of a candidate: no two processes of a cluster have the same name. */
export function defaultIdentity(): string {
  return `${hostname()}_${process.pid}`;
}

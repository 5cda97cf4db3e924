/**
 * Finds the API server's address and a program's credentials: in the kubeconfig that `$KUBECONFIG` names, or else in
 * the ServiceAccount of the pod that the program runs in.
 */
import { existsSync, readFileSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { delimiter, join } from 'node:path';
import { type Clock, OperatingError, errorMessageOf, systemClock } from '@flotilla/base';
import { loadKubeconfig } from '@flotilla/base/kubeconfig';
import type { ApiClientOptions } from '../client/client.ts';

/** The client options that give the API server's address and the caller's credentials. */
export type Credentials = Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;

/** Overrides the places where `findCredentials` looks for credentials. */
export interface CredentialSources {
  /** The environment variables to read. Default: `process.env`. */
  readonly env?: Readonly<Record<string, string | undefined>>;
  /**
   * The directory with the pod's ServiceAccount token and CA certificate. Default:
   * `/var/run/secrets/kubernetes.io/serviceaccount`, below `$CONTAINER_ROOT` in a pod that is a plain process.
   */
  readonly serviceAccountDirectory?: string;
  readonly clock?: Clock;
}

/**
 * How long a ServiceAccount token is cached before its file is read again. client-go uses the same interval. It is
 * short enough because the kubelet replaces a token minutes before it expires.
 */
const tokenMaxAgeMs = 60_000;

/**
 * Returns the credentials of the current context in `$KUBECONFIG` or, if that variable is not set, those of the pod's
 * ServiceAccount. If `$KUBECONFIG` lists several files, the first one that exists is used. `~/.kube/config` is never
 * read, so that a controller under development can't reach a cluster by accident.
 * @throws OperatingError `NO_CREDENTIALS` if there are no credentials, or `INVALID_KUBECONFIG` if the kubeconfig cannot
 *   be used
 */
export async function findCredentials(sources: CredentialSources = {}): Promise<Credentials> {
  const { env = process.env, clock = systemClock } = sources;
  const directory =
    sources.serviceAccountDirectory ?? `${env['CONTAINER_ROOT'] ?? ''}/var/run/secrets/kubernetes.io/serviceaccount`;
  const files = (env['KUBECONFIG'] ?? '').split(delimiter).filter((file) => file !== '');
  const kubeconfig = files.find((file) => existsSync(file)) ?? files[0];
  if (kubeconfig !== undefined) return await loadKubeconfig(kubeconfig);

  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = env;
  if (!host || !port) {
    const advice = 'set KUBECONFIG to the path of a kubeconfig, or run this program in a pod';
    throw new OperatingError('NO_CREDENTIALS', `no credentials for an API server were found: ${advice}`);
  }
  return {
    server: `https://${isIPv6(host) ? `[${host}]` : host}:${port}`,
    token: rereadToken(join(directory, 'token'), clock),
    tls: { ca: readMountedFile(join(directory, 'ca.crt')) },
  };
}

function rereadToken(path: string, clock: Clock): () => string {
  const read = () => ({ text: readMountedFile(path).trim(), atMs: clock.monotonicMs() });
  let token = read();
  return () => {
    if (clock.monotonicMs() - token.atMs >= tokenMaxAgeMs) token = read();
    return token.text;
  };
}

function readMountedFile(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (cause) {
    const problem = `failed to read the pod's ServiceAccount credentials (${errorMessageOf(cause)})`;
    throw new OperatingError('NO_CREDENTIALS', `${problem}: set automountServiceAccountToken to true`, { cause });
  }
}

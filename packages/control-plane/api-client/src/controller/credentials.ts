/** Finds the API server and the credentials of a program: in the kubeconfig that `$KUBECONFIG` names, or else in its pod. */
import { existsSync, readFileSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { delimiter, join } from 'node:path';
import { type Clock, OperatingError, errorMessageOf, systemClock } from '@flotilla/base';
import { loadKubeconfig } from '@flotilla/base/kubeconfig';
import type { ApiClientOptions } from '../client/client.ts';

/** The part of a client's options that says where the API server is, and who calls it. */
export type Credentials = Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;

/** Replaces the places where `findCredentials` looks. */
export interface CredentialSources {
  /** Default: `process.env`. */
  readonly env?: Readonly<Record<string, string | undefined>>;
  /** Default: `/var/run/secrets/kubernetes.io/serviceaccount`. */
  readonly serviceAccountDirectory?: string;
  readonly clock?: Clock;
}

/** The kubelet replaces a token minutes before it expires. client-go rereads the file as often. */
const tokenMaxAgeMs = 60_000;

/**
 * Returns the current context of `$KUBECONFIG` or, without that variable, the ServiceAccount of the pod. Of a list of files, the first
 * that exists is used. `~/.kube/config` is never read, so that a controller under development can't reach a cluster by accident.
 * @throws OperatingError code `NO_CREDENTIALS` or `INVALID_KUBECONFIG`
 */
export async function findCredentials(sources: CredentialSources = {}): Promise<Credentials> {
  const { env = process.env, clock = systemClock } = sources;
  const { serviceAccountDirectory: directory = '/var/run/secrets/kubernetes.io/serviceaccount' } = sources;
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

/**
 * Finds the API server's address and a program's credentials: in the kubeconfig that `$KUBECONFIG` names, or else in
 * the ServiceAccount of the pod that the program runs in.
 */
import { readFileSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { delimiter, join } from 'node:path';
import { type Clock, OperatingError, errorMessageOf, systemClock } from '@flotilla/base';
import { loadMergedContext } from '@flotilla/base/kubeconfig';
import { type Credentials, contextCredentials } from './context-credentials.ts';
import { cacheToken } from './token-cache.ts';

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
 * Returns the credentials of the current context in `$KUBECONFIG` or, if that variable is not set, those of the pod's
 * ServiceAccount. Several files are merged as by kubectl. `~/.kube/config` is read only if the variable names it, so that
 * a controller under development can't reach a cluster by accident.
 *
 * This function runs the kubeconfig's exec plugin. Never point it at a kubeconfig that someone else supplied.
 * @throws OperatingError `NO_CREDENTIALS` if there are no credentials, `INVALID_KUBECONFIG` if the kubeconfig cannot be
 *   used, or `EXEC_PLUGIN_FAILED`
 */
export async function findCredentials(sources: CredentialSources = {}): Promise<Credentials> {
  const { env = process.env, clock = systemClock } = sources;
  const directory =
    sources.serviceAccountDirectory ?? `${env['CONTAINER_ROOT'] ?? ''}/var/run/secrets/kubernetes.io/serviceaccount`;
  const files = (env['KUBECONFIG'] ?? '').split(delimiter).filter((file) => file !== '');
  if (files.length > 0) return await loadMergedContext(files, (context) => contextCredentials(context, { env, clock }));

  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = env;
  if (!host || !port) {
    const advice = 'set KUBECONFIG to the path of a kubeconfig, or run this program in a pod';
    throw new OperatingError('NO_CREDENTIALS', `no credentials for an API server were found: ${advice}`);
  }
  return {
    server: `https://${isIPv6(host) ? `[${host}]` : host}:${port}`,
    token: cacheToken(() => readMountedFile(join(directory, 'token')), clock),
    tls: { ca: readMountedFile(join(directory, 'ca.crt')) },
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

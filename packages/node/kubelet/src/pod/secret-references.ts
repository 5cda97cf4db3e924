/**
 * Keeps the values of Secrets out of a pod's status, its Events and the kubelet's log, because more users may read
 * those than may read the Secrets.
 *
 * An error from setting up a container may quote the name of its program or the paths of its mounts, in full, in part
 * or escaped. If any of those is derived from a Secret, the whole error message is therefore replaced instead of being
 * filtered. The decision depends only on the pod's spec, so it stays valid after the Secret has changed or the kubelet
 * has restarted.
 */
import type { Container } from '@flotilla/api';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import { referencedVariables } from './pod-spec.ts';

/**
 * If an error in setting up this container could quote a Secret, returns the message to show instead of that error.
 * Otherwise returns undefined.
 */
export function withheldErrorMessage(container: Container): string | undefined {
  const { command = [], args = [], volumeMounts = [] } = container;
  const mayBeSecret = secretVariableTest(container);
  const quotable = [
    ['the name of its program', command[0] ?? args[0] ?? ''],
    ...volumeMounts.map(({ name, subPathExpr = '' }) => [`the subPathExpr of the volume "${name}"`, subPathExpr]),
  ];
  for (const [place, text = ''] of quotable) {
    const variable = referencedVariables(text).find(mayBeSecret);
    if (variable === undefined) continue;
    return `failed to set up the container; the cause is not shown, because ${place} may contain $(${variable}) from a Secret`;
  }
  return undefined;
}

/**
 * Returns `error` unchanged if it cannot quote a Secret. Otherwise returns a new error with the same code, a generic
 * message and no cause.
 */
export function withoutSecrets(error: unknown, container: Container): unknown {
  const message = withheldErrorMessage(container);
  return message === undefined ? error : new OperatingError(errorCodeOf(error) ?? 'CONTAINER_CONFIG', message);
}

/**
 * Returns a function that checks whether a container's variable may contain data from a Secret. The keys of an
 * `envFrom` Secret are not in the spec, so any variable that `env` does not define may come from that Secret.
 */
function secretVariableTest({ env = [], envFrom = [] }: Container): (name: string) => boolean {
  const hasWholeSecret = envFrom.some(({ secretRef }) => secretRef !== undefined);
  const defined = new Map<string, boolean>();
  const mayBeSecret = (name: string): boolean => defined.get(name) ?? hasWholeSecret;
  for (const { name, value = '', valueFrom } of env) {
    // If `valueFrom` redefines a variable that may hold Secret data, the variable still counts as secret. The new
    // source may be optional and missing, which leaves the earlier value in place.
    const isSecret = valueFrom
      ? valueFrom.secretKeyRef !== undefined || mayBeSecret(name)
      : referencedVariables(value).some(mayBeSecret);
    defined.set(name, isSecret);
  }
  return mayBeSecret;
}

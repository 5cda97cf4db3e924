/**
 * Keeps the values of Secrets out of a pod's status, its Events and the kubelet's log, which more users may read than the Secrets.
 *
 * An error from setting up a container may quote the name of its program and the paths of its mounts, whole, in part or escaped. If one
 * of those is made from a Secret, the error is therefore replaced and not filtered. The decision depends only on the spec, so it still
 * holds after the Secret has changed or the kubelet has restarted.
 */
import type { Container } from '@flotilla/api';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import { referencedVariables } from './pod-spec.ts';

/** Returns the message to show in place of a set-up error of this container, or undefined if such an error can't quote a Secret. */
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

/** Returns `error`, or an error with the same code and without the text and the cause that may quote a Secret. */
export function withoutSecrets(error: unknown, container: Container): unknown {
  const message = withheldErrorMessage(container);
  return message === undefined ? error : new OperatingError(errorCodeOf(error) ?? 'CONTAINER_CONFIG', message);
}

/** The keys of an `envFrom` Secret are not in the spec, so any variable that `env` does not define may be one of them. */
function secretVariableTest({ env = [], envFrom = [] }: Container): (name: string) => boolean {
  const hasWholeSecret = envFrom.some(({ secretRef }) => secretRef !== undefined);
  const defined = new Map<string, boolean>();
  const mayBeSecret = (name: string): boolean => defined.get(name) ?? hasWholeSecret;
  for (const { name, value = '', valueFrom } of env) {
    // An optional source that is absent leaves the earlier value in place.
    const isSecret = valueFrom
      ? valueFrom.secretKeyRef !== undefined || mayBeSecret(name)
      : referencedVariables(value).some(mayBeSecret);
    defined.set(name, isSecret);
  }
  return mayBeSecret;
}

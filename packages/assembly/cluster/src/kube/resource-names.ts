/** Finds a served resource by its kind, or by a name that a user typed, such as `po`, `pod` or `deployments.apps`. */
import type { ServedResource } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';

/**
 * Returns the resource with this plural, singular, kind or short name, optionally qualified by version and group.
 * @throws OperatingError `UNKNOWN_RESOURCE` if no resource matches
 */
export function findResource(resources: readonly ServedResource[], word: string): ServedResource {
  const wanted = word.toLowerCase();
  const found = resources.find(({ group, version, kind, plural, singular, shortNames }) =>
    [plural, singular || plural, kind.toLowerCase(), ...shortNames].some((name) =>
      [name, `${name}.${group}`, `${name}.${version}.${group}`].includes(wanted),
    ),
  );
  if (found) return found;
  const known = [...new Set(resources.map(({ plural }) => plural))].sort();
  throw new OperatingError('UNKNOWN_RESOURCE', `the server has no resource "${word}"; it has ${known.join(', ')}`);
}

/**
 * Returns the resource for an `apiVersion` and `kind`.
 * @throws OperatingError `UNKNOWN_RESOURCE` if the server does not serve that kind
 */
export function findKind(resources: readonly ServedResource[], apiVersion: string, kind: string): ServedResource {
  const [version = '', group = ''] = apiVersion.split('/').reverse();
  const found = resources.find((one) => one.kind === kind && one.group === group && one.version === version);
  if (found) return found;
  throw new OperatingError('UNKNOWN_RESOURCE', `the server has no kind ${kind} in ${apiVersion}`);
}

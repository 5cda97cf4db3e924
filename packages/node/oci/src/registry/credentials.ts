/**
 * Parses and matches registry credentials from `docker login` and from image pull secrets. Credentials are keyed by
 * registry or repository prefix, and those that match an image are tried in turn, longest key first.
 */
import { isRecord } from '@flotilla/base';
import type { AuthConfig } from '@flotilla/cri';
import type { ImageName } from '../format/image-name.ts';
import { canonicalHost } from './settings.ts';

/** Maps a registry or repository prefix, such as `registry.example.com/team`, to its credential. */
export type Credentials = ReadonlyMap<string, AuthConfig>;

/**
 * Parses Docker's `config.json` (with `auths`) or the legacy `.dockercfg` format. Returns undefined for anything else.
 */
export function parseDockerConfig(text: string): Credentials | undefined {
  let document: unknown;
  try {
    document = JSON.parse(text);
  } catch {
    // The caller reports invalid JSON, because only the caller knows where the text came from.
    return undefined;
  }
  if (!isRecord(document)) return undefined;
  const registries = isRecord(document['auths']) ? document['auths'] : document;
  return new Map(
    Object.entries(registries).flatMap(([registry, entry]) => {
      const auth = isRecord(entry) ? authOf(entry) : undefined;
      return auth ? [[patternOf(registry), auth] as const] : [];
    }),
  );
}

export function credentialsFor(
  { host, repository }: ImageName,
  sources: readonly Credentials[],
): readonly AuthConfig[] {
  const image = `${host}/${repository}`;
  const matching = sources
    .flatMap((source) => [...source])
    .filter(([pattern]) => matches(image, pattern))
    .sort(([a], [b]) => b.length - a.length);
  return matching.map(([, auth]) => auth);
}

/**
 * Returns true if a credential's key matches an image. A `*` in the key matches one label of the registry's host name,
 * as in `*.example.com`.
 */
function matches(image: string, pattern: string): boolean {
  const [host = '', ...path] = pattern.split('/');
  const [imageHost = '', ...imagePath] = image.split('/');
  const hostParts = host.split('.');
  const imageParts = imageHost.split('.');
  const sameHost =
    hostParts.length === imageParts.length &&
    hostParts.every((part, index) => part === '*' || part === imageParts[index]);
  return sameHost && path.every((part, index) => part === imagePath[index]);
}

/**
 * Normalizes a key of Docker's `auths` to a registry or repository prefix. A key may be a URL; Docker Hub's is
 * `https://index.docker.io/v1/`.
 */
export function patternOf(registry: string): string {
  return canonicalHost(registry.replace(/^https?:\/\//, '').replace(/\/(?:v[12]\/?)?$/, ''));
}

function authOf(entry: Readonly<Record<string, unknown>>): AuthConfig | undefined {
  const text = (name: string): string => (typeof entry[name] === 'string' ? entry[name] : '');
  const auth = Buffer.from(text('auth'), 'base64').toString();
  const colon = auth.indexOf(':');
  const username = text('username') || auth.slice(0, Math.max(0, colon));
  const password = text('password') || (colon === -1 ? '' : auth.slice(colon + 1));
  const identity = text('identitytoken');
  const registry = text('registrytoken');
  if (username === '' && identity === '' && registry === '') return undefined;
  return {
    username,
    password,
    ...(identity !== '' && { identity_token: identity }),
    ...(registry !== '' && { registry_token: registry }),
  };
}

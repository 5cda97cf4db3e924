/**
 * Reads the registry settings (mirrors, certificates and credentials), in the format of k3s's `registries.yaml`. A
 * registry that the file does not list is contacted over HTTPS, with a fallback to HTTP if it is on this machine. A
 * registry may be on the machine's loopback only if the file lists it, or if it is `localhost` and that is allowed.
 *
 *     mirrors:
 *       docker.io: { endpoint: [https://mirror.example.com] }
 *       registry.example.com:5000: { endpoint: [http://registry.example.com:5000] }
 *     configs:
 *       registry.example.com:5000:
 *         auth: { username: alice, password: secret }
 *         tls: { ca_file: ca.crt, insecure_skip_verify: false }
 */
import { readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import {
  type Schema,
  anyText,
  boolean,
  checkDocument,
  converted,
  dictionary,
  list,
  mapping,
  optional,
  pathText,
  someOf,
  text,
  withDefault,
} from '@flotilla/base/schema';
import type { AuthConfig } from '@flotilla/cri';
import { parse } from 'yaml';
import { dockerHub } from '../format/image-name.ts';

export interface RegistryTls {
  /** A PEM CA certificate that is trusted in addition to the machine's CAs, or instead of them if `isOnlyCa` is set. */
  readonly ca?: string;
  readonly isOnlyCa?: true;
  readonly cert?: string;
  readonly key?: string;
  readonly rejectUnauthorized?: false;
}

export interface Endpoint {
  /**
   * The base URL to which the paths of the distribution API are appended, such as `https://registry-1.docker.io/v2`.
   */
  readonly base: string;
  /**
   * If this endpoint is a mirror, the host of the upstream registry, which each request passes to the mirror as `ns`.
   */
  readonly mirrorOf: string | undefined;
  /**
   * True for the plain HTTP fallback of a local registry, which is used only if the HTTPS endpoint turns out not to
   * support TLS.
   */
  readonly isPlain?: true;
}

export interface RegistrySettings {
  /** Returns the endpoints for a registry, mirrors included, in the order in which they are tried. */
  endpointsOf(host: string): readonly Endpoint[];
  /** Returns the TLS settings for a registry. `host` may include a port. */
  tlsOf(host: string): RegistryTls;
  credentialsOf(host: string): AuthConfig | undefined;
  /**
   * Returns true if this host is allowed to resolve to the machine's loopback, or to any other address in the cluster.
   */
  allowsLoopback(host: string): boolean;
}

interface Mirrors {
  readonly endpoints: ReadonlyMap<string, readonly string[]>;
  readonly tls: ReadonlyMap<string, RegistryTls>;
  readonly credentials: ReadonlyMap<string, AuthConfig>;
  readonly allowsLocalhost: boolean;
}

export const allowRegistryRemedy = 'an administrator can allow a registry by naming it in the file of --registries';
export const loopbackRemedy = 'to allow a registry on this machine, name it in the file of --registries';

/**
 * Reads a `registries.yaml`. Without a path, returns the default settings.
 * @throws OperatingError `INVALID_OPTIONS` if the file is invalid; the message lists all its problems
 */
export function readRegistrySettings(path?: string, { allowsLocalhost = true } = {}): RegistrySettings {
  if (path === undefined)
    return settingsFrom({ endpoints: new Map(), tls: new Map(), credentials: new Map(), allowsLocalhost });
  let document: unknown;
  try {
    document = parse(readFileSync(path, 'utf8')) ?? {};
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `${path}: ${errorMessageOf(error)}`, { cause: error });
  }
  const { value, problems } = checkDocument(registriesSchema(dirname(path)), document);
  const lines = problems.map((one) => `${path}: ${pathText(one.path) || 'the file'} ${one.message}`);
  if (lines.length > 0) throw new OperatingError('INVALID_OPTIONS', lines.join('\n'));
  const endpoints = new Map(Object.entries(value.mirrors).map(([host, { endpoint }]) => [host, endpoint]));
  const tls = new Map<string, RegistryTls>();
  const credentials = new Map<string, AuthConfig>();
  for (const [host, config] of Object.entries(value.configs)) {
    if (config.auth) credentials.set(host, config.auth);
    if (config.tls) tls.set(host, config.tls);
  }
  return settingsFrom({ endpoints, tls, credentials, allowsLocalhost });
}

function settingsFrom({ endpoints, tls, credentials, allowsLocalhost }: Mirrors): RegistrySettings {
  const mirrorHosts = [...endpoints.values()].flat().map((url) => new URL(url).host);
  const namedHosts = new Set([...mirrorHosts, ...tls.keys(), ...credentials.keys()]);
  return {
    endpointsOf(host) {
      const mirrors = endpoints.get(host) ?? endpoints.get('*') ?? [];
      const isOwn = (url: string): boolean => new URL(url).host === host.toLowerCase().replace(/:443$/, '');
      const named = mirrors.map((url) => ({ base: baseOf(url), mirrorOf: isOwn(url) ? undefined : host }));
      // If the settings list the registry itself as an endpoint, add no default endpoint. That allows, for example, a
      // registry that is reached only over HTTP.
      return mirrors.some(isOwn) ? named : [...named, ...ownEndpoints(host)];
    },
    tlsOf: (host) => tls.get(host) ?? {},
    credentialsOf: (host) => credentials.get(host),
    allowsLoopback: (host) => namedHosts.has(host) || (allowsLocalhost && isLocalhost(host)),
  };
}

function ownEndpoints(host: string): readonly Endpoint[] {
  const secure = { base: `https://${host === dockerHub ? `registry-1.${dockerHub}` : host}/v2`, mirrorOf: undefined };
  const name = host.replace(/:\d+$/, '');
  const isThisMachine = name === 'localhost' || /^127\.\d+\.\d+\.\d+$/.test(name) || name === '[::1]';
  return isThisMachine ? [secure, { base: `http://${host}/v2`, mirrorOf: undefined, isPlain: true }] : [secure];
}

/** True for `localhost` and its addresses, with any port. */
export function isLocalhost(host: string): boolean {
  return /^(?:localhost|127\.0\.0\.1|\[::1\])(?::\d+)?$/.test(host);
}

function baseOf(url: string): string {
  const { origin, pathname } = new URL(url);
  return `${origin}${pathname === '/' ? '/v2' : pathname.replace(/\/$/, '')}`;
}

/** Returns the schema of a `registries.yaml`. Parsing reads the files that it names, relative to `directory`. */
export function registriesSchema(directory: string) {
  const example = 'such as https://mirror.example.com';
  const url = text((value) => URL.canParse(value) && /^https?:/.test(value), `a URL ${example}`);
  const mirror = mapping({ endpoint: list(url, { min: 1, max: 100 }, `, ${example}`) });
  const file = converted(optional(anyText), (name, report) => {
    try {
      return name === undefined ? undefined : readFileSync(resolve(directory, name), 'utf8');
    } catch (error) {
      report([], `can't be read: ${errorMessageOf(error)}`);
      return undefined;
    }
  });
  const tls = converted(
    mapping({ ca_file: file, cert_file: file, key_file: file, insecure_skip_verify: withDefault(boolean, false) }),
    ({ ca_file: ca, cert_file: cert, key_file: key, insecure_skip_verify: isInsecure }): RegistryTls => ({
      ...(ca !== undefined && { ca }),
      ...(cert !== undefined && { cert }),
      ...(key !== undefined && { key }),
      ...(isInsecure && { rejectUnauthorized: false }),
    }),
  );
  const auth = someOf(['username', 'password', 'auth', 'identity_token'], anyText);
  const byHost = <T>(item: Schema<T>) => withDefault(dictionary(item, 'a mapping of registries'), {});
  return mapping({ mirrors: byHost(mirror), configs: byHost(mapping({ auth: optional(auth), tls: optional(tls) })) });
}

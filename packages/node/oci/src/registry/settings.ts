/**
 * Reads the registry settings (mirrors, certificates and credentials), in the format of k3s's `registries.yaml`. A
 * registry that the file does not list is contacted over HTTPS, with a fallback to HTTP if it is on this machine. A
 * registry may be on the machine's loopback only if the file lists it, or if it is `localhost` and that is allowed.
 *
 *     mirrors:
 *       docker.io: { endpoint: [https://mirror.example.com], rewrite: { '^(.*)': hub/$1 } }
 *       registry.example.com:5000: { endpoint: [http://registry.example.com:5000] }
 *     configs:
 *       registry.example.com:5000:
 *         auth: { username: alice, password: secret }
 *         tls: { ca_file: ca.crt, insecure_skip_verify: false }
 */
import { dirname, resolve } from 'node:path';
import { errorMessageOf } from '@flotilla/base';
import { checkConfig, readConfig } from '@flotilla/base/config-file';
import {
  type Schema,
  anyText,
  boolean,
  converted,
  dictionary,
  list,
  mapping,
  optional,
  someOf,
  text,
  withDefault,
} from '@flotilla/base/schema';
import { readTextFile } from '@flotilla/base/text-file';
import type { AuthConfig } from '@flotilla/cri';
import { dockerHub } from '../format/image-name.ts';
import { type Rewrite, compileRewrites } from './rewrites.ts';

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
  readonly rewrite?: Rewrite | undefined;
}

export interface RegistrySettings {
  /** Returns the endpoints for a registry, mirrors included, in the order in which they are tried. */
  endpointsOf(host: string): readonly Endpoint[];
  /** Returns the TLS settings for a registry. `host` may include a port. */
  tlsOf(host: string): RegistryTls;
  /**
   * For a tenant, the credential under `*` counts only for hosts that the file names, because a tenant's own registry
   * could otherwise collect it.
   */
  credentialsOf(host: string, options: { readonly isForTenant: boolean }): AuthConfig | undefined;
  /**
   * Returns true if this host is allowed to resolve to the machine's loopback, or to any other address in the cluster.
   */
  allowsLoopback(host: string): boolean;
}

type RegistriesFile = ReturnType<typeof registriesSchema> extends Schema<infer T> ? T : never;

export const allowRegistryRemedy = 'an administrator can allow a registry by naming it in the file of --registries';
export const loopbackRemedy = 'to allow a registry on this machine, name it in the file of --registries';

/**
 * Reads a `registries.yaml`. Without a path, returns the default settings.
 * @throws OperatingError `INVALID_OPTIONS` if the file is invalid; the message lists all its problems
 */
export function readRegistrySettings(path?: string, { allowsLocalhost = true } = {}): RegistrySettings {
  if (path === undefined) return settingsFrom({ mirrors: {}, configs: {} }, allowsLocalhost);
  const config = readConfig({ file: path, code: 'INVALID_OPTIONS' });
  const { value, problems } = checkConfig(config, registriesSchema(dirname(path)));
  config.refuse(problems);
  return settingsFrom(value, allowsLocalhost);
}

function settingsFrom(file: RegistriesFile, allowsLocalhost: boolean): RegistrySettings {
  const mirrors = new Map(Object.entries(file.mirrors));
  const configs = new Map(Object.entries(file.configs).map(([host, config]) => [canonicalHost(host), config]));
  const mirrorHosts = [...mirrors.values()].flatMap(({ endpoint }) => endpoint.map((url) => new URL(url).host));
  const configured = [...configs].flatMap(([host, { auth, tls }]) => ((auth ?? tls) ? host : []));
  const namedHosts = new Set([...mirrorHosts, ...configured]);
  return {
    endpointsOf(host) {
      const { endpoint: urls = [], rewrite } = mirrors.get(host) ?? mirrors.get('*') ?? {};
      const isOwn = (url: string): boolean => new URL(url).host === host.toLowerCase().replace(/:443$/, '');
      const named = urls.map((url) => ({
        base: baseOf(url),
        mirrorOf: isOwn(url) ? undefined : host,
        ...(rewrite && { rewrite }),
      }));
      // If the settings list the registry itself as an endpoint, add no default endpoint. That allows, for example, a
      // registry that is reached only over HTTP.
      return urls.some(isOwn) ? named : [...named, ...ownEndpoints(host)];
    },
    tlsOf: (host) => configs.get(canonicalHost(host))?.tls ?? configs.get('*')?.tls ?? {},
    credentialsOf: (host, { isForTenant }) =>
      configs.get(canonicalHost(host))?.auth ??
      (isForTenant && !namedHosts.has(host) ? undefined : configs.get('*')?.auth),
    allowsLoopback: (host) => namedHosts.has(host) || (allowsLocalhost && isLocalhost(host)),
  };
}

/** Returns `docker.io` for all names of Docker Hub. */
export function canonicalHost(host: string): string {
  return /^(?:index|registry-1)\.docker\.io$/.test(host) ? dockerHub : host;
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

function withScheme(endpoint: string): string {
  if (endpoint.includes('://')) return endpoint;
  return `${isLocalhost(endpoint.split('/')[0] ?? '') ? 'http' : 'https'}://${endpoint}`;
}

function baseOf(url: string): string {
  const { origin, pathname } = new URL(url);
  return `${origin}${pathname === '/' ? '/v2' : pathname.replace(/\/$/, '')}`;
}

/** Returns the schema of a `registries.yaml`. Parsing reads the files that it names, relative to `directory`. */
export function registriesSchema(directory: string) {
  const example = 'such as https://mirror.example.com';
  const isUrl = (value: string): boolean =>
    /^(?:https?:\/\/|[^/]*(?:\/[^/]|$))/.test(value) && URL.canParse(withScheme(value));
  const url = converted(text(isUrl, `a URL ${example}`), withScheme);
  const rewrite = converted(dictionary(anyText, 'a mapping of regular expressions to replacements'), compileRewrites);
  const mirror = withDefault(
    mapping({ endpoint: withDefault(list(url, { min: 0, max: 100 }, `, ${example}`), []), rewrite: optional(rewrite) }),
    {},
  );
  const file = converted(optional(anyText), (name, report) => {
    try {
      return name === undefined ? undefined : readTextFile(resolve(directory, name));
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
  return mapping({
    mirrors: byHost(mirror),
    configs: byHost(withDefault(mapping({ auth: optional(auth), tls: optional(tls) }), {})),
  });
}

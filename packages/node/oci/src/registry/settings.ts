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
import { OperatingError, isRecord, errorMessageOf } from '@flotilla/base';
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
  const problems: string[] = [];
  let document: unknown;
  try {
    document = parse(readFileSync(path, 'utf8')) ?? {};
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `${path}: ${errorMessageOf(error)}`, { cause: error });
  }
  const { mirrors = {}, configs = {}, ...others } = isRecord(document) ? document : { document };
  for (const name of Object.keys(others)) problems.push(`"${name}" is neither mirrors nor configs`);
  const endpoints = new Map<string, readonly string[]>();
  for (const [host, mirror] of entriesOf(mirrors, 'mirrors', problems)) {
    endpoints.set(host, readEndpoints(mirror, `mirrors.${host}`, problems));
  }
  const tls = new Map<string, RegistryTls>();
  const credentials = new Map<string, AuthConfig>();
  for (const [host, config] of entriesOf(configs, 'configs', problems)) {
    const { auth, tls: certificates, ...rest } = isRecord(config) ? config : { config };
    for (const name of Object.keys(rest)) problems.push(`configs.${host}: "${name}" is neither auth nor tls`);
    if (auth !== undefined)
      credentials.set(host, readTexts(auth, { path: `configs.${host}.auth`, known: authFields, problems }));
    if (certificates !== undefined) {
      const context = { path: `configs.${host}.tls`, directory: dirname(path), problems };
      tls.set(host, readTls(certificates, context));
    }
  }
  if (problems.length > 0)
    throw new OperatingError('INVALID_OPTIONS', problems.map((one) => `${path}: ${one}`).join('\n'));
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

export const authFields = ['username', 'password', 'auth', 'identity_token'] as const;
export const tlsFields = ['ca_file', 'cert_file', 'key_file'] as const;

function entriesOf(value: unknown, path: string, problems: string[]): [string, unknown][] {
  if (isRecord(value)) return Object.entries(value);
  problems.push(`${path} must be a map of registries`);
  return [];
}

function readEndpoints(mirror: unknown, path: string, problems: string[]): readonly string[] {
  const { endpoint, ...others } = isRecord(mirror) ? mirror : {};
  for (const name of Object.keys(others)) problems.push(`${path}: unknown field "${name}"; only endpoint is supported`);
  const urls: readonly unknown[] = Array.isArray(endpoint) ? endpoint : [];
  if (urls.length === 0) problems.push(`${path}.endpoint must be a list of URLs such as https://mirror.example.com`);
  return urls.flatMap((url) => {
    if (typeof url === 'string' && URL.canParse(url) && /^https?:/.test(url)) return [url];
    problems.push(`${path}.endpoint: ${JSON.stringify(url)} is not a URL such as https://mirror.example.com`);
    return [];
  });
}

interface FieldContext<Name extends string> {
  readonly path: string;
  readonly known: readonly Name[];
  readonly problems: string[];
}

function readTexts<Name extends string>(value: unknown, { path, known, problems }: FieldContext<Name>) {
  const texts: Partial<Record<Name, string>> = {};
  if (!isRecord(value)) problems.push(`${path} must be a map`);
  for (const [name, text] of Object.entries(isRecord(value) ? value : {})) {
    const field = known.find((one) => one === name);
    if (field === undefined) problems.push(`${path}: "${name}" is not one of ${known.join(', ')}`);
    else if (typeof text !== 'string') problems.push(`${path}.${name} must be a string`);
    else texts[field] = text;
  }
  return texts;
}

interface TlsContext {
  readonly path: string;
  /** The directory of the settings file, against which relative paths are resolved. */
  readonly directory: string;
  readonly problems: string[];
}

function readTls(value: unknown, { path, directory, problems }: TlsContext): RegistryTls {
  const { insecure_skip_verify: insecure = false, ...files } = isRecord(value) ? value : {};
  if (typeof insecure !== 'boolean') problems.push(`${path}.insecure_skip_verify must be true or false`);
  const texts = readTexts(files, { path, known: tlsFields, problems });
  const read = (name: (typeof tlsFields)[number]): string | undefined => {
    const file = texts[name];
    if (file === undefined) return undefined;
    try {
      return readFileSync(resolve(directory, file), 'utf8');
    } catch (error) {
      problems.push(`${path}.${name}: ${errorMessageOf(error)}`);
      return undefined;
    }
  };
  const [ca, cert, key] = [read('ca_file'), read('cert_file'), read('key_file')];
  return {
    ...(ca !== undefined && { ca }),
    ...(cert !== undefined && { cert }),
    ...(key !== undefined && { key }),
    ...(insecure === true && { rejectUnauthorized: false }),
  };
}

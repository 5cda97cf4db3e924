/**
 * How registries are reached: mirrors, certificates and credentials, in the words of k3s's `registries.yaml`. A registry that is not
 * named there is asked by HTTPS; one on this machine also by HTTP. Only a registry that is named there, or `localhost`
 * where that is allowed, may be on the machine's loopback.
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
  /** Trusted in addition to the machine's CAs. */
  readonly ca?: string;
  readonly isOnlyCa?: true;
  readonly cert?: string;
  readonly key?: string;
  readonly rejectUnauthorized?: false;
}

export interface Endpoint {
  /** The URL before the paths of the distribution API, e.g. `https://registry-1.docker.io/v2`. */
  readonly base: string;
  /** Host of the upstream registry, which requests pass to the mirror. */
  readonly mirrorOf: string | undefined;
  /** True for the HTTP fallback of a local registry, used only if its HTTPS endpoint speaks no TLS. */
  readonly isPlain?: true;
}

export interface RegistrySettings {
  /** In the order in which they are tried. */
  endpointsOf(host: string): readonly Endpoint[];
  /** `host` may have a port. */
  tlsOf(host: string): RegistryTls;
  credentialsOf(host: string): AuthConfig | undefined;
  /** Whether this host may be on the machine's loopback, or anywhere else in the cluster. */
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
 * Reads a `registries.yaml`; without a path, returns the defaults.
 * @throws OperatingError `INVALID_OPTIONS` with all problems in the file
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
      // If the settings list the registry itself, they alone say how it is reached, e.g. only by HTTP.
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
  /** The directory of the settings file. Relative paths start there. */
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

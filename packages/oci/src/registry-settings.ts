/**
 * How registries are reached: mirrors, certificates and credentials, in the words of k3s's `registries.yaml`. A registry that is not
 * named there is asked by HTTPS; one on this machine also by HTTP.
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
import { OperatingError, isRecord, messageOf } from '@flotilla/base';
import type { AuthConfig } from '@flotilla/cri';
import { parse } from 'yaml';
import { dockerHub } from './image-name.ts';

export interface RegistryTls {
  readonly ca?: string;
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
}

interface Mirrors {
  readonly endpoints: ReadonlyMap<string, readonly string[]>;
  readonly tls: ReadonlyMap<string, RegistryTls>;
  readonly credentials: ReadonlyMap<string, AuthConfig>;
}

export const defaultRegistrySettings = settingsFrom({ endpoints: new Map(), tls: new Map(), credentials: new Map() });

/**
 * Reads a `registries.yaml`.
 * @throws OperatingError `INVALID_OPTIONS` with all problems in the file
 */
export function readRegistrySettings(path: string): RegistrySettings {
  const problems: string[] = [];
  let document: unknown;
  try {
    document = parse(readFileSync(path, 'utf8')) ?? {};
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `${path}: ${messageOf(error)}`, { cause: error });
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
  return settingsFrom({ endpoints, tls, credentials });
}

function settingsFrom({ endpoints, tls, credentials }: Mirrors): RegistrySettings {
  return {
    endpointsOf(host) {
      const mirrors = endpoints.get(host) ?? endpoints.get('*') ?? [];
      const named = mirrors.map((url) => ({ base: baseOf(url), mirrorOf: host }));
      // If the settings list the registry itself, they alone say how it is reached, e.g. only by HTTP.
      const isOwn = named.some(({ base }) => new URL(base).host === new URL(baseOf(`https://${host}`)).host);
      return isOwn ? named.map((one) => ({ ...one, mirrorOf: undefined })) : [...named, ...ownEndpoints(host)];
    },
    tlsOf: (host) => tls.get(host) ?? {},
    credentialsOf: (host) => credentials.get(host),
  };
}

function ownEndpoints(host: string): readonly Endpoint[] {
  const secure = { base: `https://${host === dockerHub ? `registry-1.${dockerHub}` : host}/v2`, mirrorOf: undefined };
  const name = host.replace(/:\d+$/, '');
  const isThisMachine = name === 'localhost' || /^127\.\d+\.\d+\.\d+$/.test(name) || name === '[::1]';
  return isThisMachine ? [secure, { base: `http://${host}/v2`, mirrorOf: undefined, isPlain: true }] : [secure];
}

function baseOf(url: string): string {
  const { origin, pathname } = new URL(url);
  return `${origin}${pathname === '/' ? '/v2' : pathname.replace(/\/$/, '')}`;
}

const authFields = ['username', 'password', 'auth', 'identity_token'] as const;
const tlsFields = ['ca_file', 'cert_file', 'key_file'] as const;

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
      problems.push(`${path}.${name}: ${messageOf(error)}`);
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

/** Loads the server, CA and credentials of a kubeconfig context, and generates single-context kubeconfigs. */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { readTextFile } from '../disk/text-file.ts';
import { OperatingError, errorMessageOf } from '../errors.ts';
import { isRecord } from '../is-record.ts';
import { type Timer, systemClock } from '../time/clock.ts';

/** Server address and credentials. Certificates and keys are PEM-encoded. */
export interface KubeconfigOptions {
  readonly server: string;
  readonly token: string | undefined;
  /** The TLS settings, or undefined if the kubeconfig has no certificate authority. */
  readonly tls:
    | {
        readonly ca: string;
        readonly cert: string | undefined;
        readonly key: string | undefined;
        readonly serverName: string | undefined;
      }
    | undefined;
}

/** The kubeconfig of a webhook, which may have a client certificate without a CA, and a proxy of its own. */
export interface WebhookKubeconfig {
  readonly server: string;
  readonly token: string | undefined;
  readonly proxyUrl: string | undefined;
  readonly tls: { readonly [Field in 'ca' | 'cert' | 'key' | 'serverName']: string | undefined };
}

type ReadText = (path: string) => string;
type Section = Readonly<Record<string, unknown>>;

export interface KubeconfigContent {
  readonly clusterName: string;
  /** The name of the context. Default: `clusterName`. */
  readonly contextName?: string;
  /** The API server's URL, in the form `https://host:port`. */
  readonly server: string;
  /** PEM-encoded CA certificate. */
  readonly authority: string;
  /** The name to verify the server's certificate against, instead of the host in `server`. */
  readonly tlsServerName?: string | undefined;
  readonly user: string;
  /** The fields of the kubeconfig's `user` entry, such as `client-certificate`. */
  readonly credential: Readonly<Record<string, string>>;
}

/** Builds a kubeconfig. Write it as JSON, which is valid YAML, so that components can start without a YAML parser. */
export function buildKubeconfig(content: KubeconfigContent): object {
  const { clusterName, contextName = clusterName, server, authority, tlsServerName, user, credential } = content;
  const cluster = {
    server,
    'certificate-authority-data': Buffer.from(authority).toString('base64'),
    ...(tlsServerName === undefined ? {} : { 'tls-server-name': tlsServerName }),
  };
  return {
    apiVersion: 'v1',
    kind: 'Config',
    'current-context': contextName,
    clusters: [{ name: clusterName, cluster }],
    users: [{ name: user, user: credential }],
    contexts: [{ name: contextName, context: { cluster: clusterName, user, namespace: 'default' } }],
  };
}

/**
 * Reads the server address and credentials of a context (by default, the current one) from a kubeconfig file. It
 * never runs a program: a user with an exec plugin is refused.
 * @throws OperatingError `INVALID_KUBECONFIG` if the file is unreadable or invalid; the message names the file and the
 *   problem
 */
export async function loadKubeconfig(
  path: string,
  options: { readonly context?: string } = {},
): Promise<KubeconfigOptions> {
  const selection = { contextName: options.context, directory: dirname(path), readText: readTextFile };
  const { server, token, tls } = await readFrom(path, (config) => optionsOf(config, selection));
  return { server, token, tls: tls.ca === undefined ? undefined : { ...tls, ca: tls.ca } };
}

/**
 * Reads the current context of a webhook's kubeconfig.
 * @param readText reads the kubeconfig and the files that it names
 * @throws OperatingError `INVALID_KUBECONFIG`
 */
export function loadWebhookKubeconfig(path: string, readText: ReadText): Promise<WebhookKubeconfig> {
  const selection = { contextName: undefined, directory: dirname(path), readText };
  return readFrom(path, (config) => optionsOf(config, selection), readText);
}

/**
 * Returns the namespace of a context (by default, the current one), if it sets one.
 * @throws OperatingError `INVALID_KUBECONFIG` if the file is unreadable or invalid
 */
export function contextNamespace(path: string, context?: string): Promise<string | undefined> {
  return readFrom(path, (config) => text(contextOf(config, context), 'namespace'));
}

/** A cluster or a user, with the directory against which its relative paths are resolved. */
export interface KubeconfigEntry {
  readonly fields: Section;
  readonly directory: string;
}

export interface KubeconfigContext {
  readonly cluster: KubeconfigEntry;
  /** The entry has no fields if the context has no user. */
  readonly user: KubeconfigEntry;
}

/**
 * Merges kubeconfigs as kubectl does, and passes the current context to `interpret`. Missing files are skipped, and the
 * first file that defines a name or the current context wins.
 * @throws OperatingError `INVALID_KUBECONFIG`, unless `interpret` throws another OperatingError
 */
export async function loadMergedContext<T>(
  paths: readonly string[],
  interpret: (context: KubeconfigContext) => Promise<T>,
): Promise<T> {
  const read = (path: string) => readFrom(path, (config) => ({ config, directory: resolve(dirname(path)) }));
  const files = await Promise.all(paths.filter((path) => existsSync(path)).map(read));
  const find = (entry: EntryType, name: string | undefined): KubeconfigEntry | undefined => {
    for (const { config, directory } of files) {
      const fields = findEntry(config, entry, name);
      if (fields) return { fields, directory };
    }
    return undefined;
  };
  try {
    if (files.length === 0) throw new Error('no such file');
    const [current] = files.flatMap(({ config }) => text(config, 'current-context') ?? []);
    const { fields } = find('context', current) ?? throwMissing('context', current);
    const cluster = find('cluster', text(fields, 'cluster')) ?? throwMissing('cluster', text(fields, 'cluster'));
    return await interpret({ cluster, user: find('user', text(fields, 'user')) ?? { fields: {}, directory: '' } });
  } catch (cause) {
    if (cause instanceof OperatingError) throw cause;
    throw new OperatingError('INVALID_KUBECONFIG', `kubeconfig ${paths.join(', ')}: ${errorMessageOf(cause)}`, {
      cause,
    });
  }
}

async function readFrom<T>(path: string, read: (config: Section) => T, readText: ReadText = readTextFile): Promise<T> {
  try {
    // Read synchronously, because the file is small and `followKubeconfig` polls it. An async read would need four
    // thread pool round trips, which costs far more.
    const config = (await parseKubeconfig(readText(path))) ?? {};
    if (!isRecord(config)) throw new Error('not a YAML or JSON object');
    return read(config);
  } catch (cause) {
    throw new OperatingError('INVALID_KUBECONFIG', `kubeconfig ${path}: ${errorMessageOf(cause)}`, { cause });
  }
}

const reloadPeriodMs = 5_000;

/**
 * Polls a kubeconfig and calls `onRenewed` whenever its client certificate changes, whether it is inline or in a
 * referenced file. The polling timer does not keep the process alive.
 * @param loaded the result of `loadKubeconfig` for this file
 * @returns the timer, or undefined if the kubeconfig has no client certificate
 */
export function followKubeconfig(
  path: string,
  loaded: KubeconfigOptions,
  onRenewed: (credential: { readonly cert: string; readonly key: string }) => void,
): Timer | undefined {
  let current = loaded.tls?.cert;
  if (current === undefined) return undefined;
  const reload = async (): Promise<void> => {
    // Ignore load errors and keep the current certificate, because the files may be missing or only partly replaced
    // during a renewal.
    const [result] = await Promise.allSettled([loadKubeconfig(path).then(checkedPair)]);
    if (current === undefined || result.status === 'rejected' || result.value.cert === current) return;
    current = result.value.cert;
    onRenewed(result.value);
  };
  const timer = systemClock.every(reloadPeriodMs, () => void reload(), { unref: true });
  return {
    cancel() {
      current = undefined;
      timer.cancel();
    },
  };

  function checkedPair({ tls }: KubeconfigOptions): { readonly cert: string; readonly key: string } {
    const { cert = '', key = '' } = tls ?? {};
    if (cert === current || new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))) return { cert, key };
    throw new Error('the key does not match the certificate');
  }
}

/** Parses JSON or YAML. The YAML parser is loaded only if needed. */
export async function parseKubeconfig(text: string): Promise<unknown> {
  try {
    return JSON.parse(text) as unknown;
  } catch {
    const { coreScalars, parseYaml } = await import('../yaml/parse.ts');
    return parseYaml(text, { scalars: coreScalars, allowsRepeatedKeys: true, mergesInOrder: true }).value;
  }
}

interface Selection {
  readonly contextName: string | undefined;
  /** The directory of the kubeconfig file, against which relative paths in it are resolved. */
  readonly directory: string;
  readonly readText: ReadText;
}

function optionsOf(config: Section, { contextName, directory, readText }: Selection): WebhookKubeconfig {
  const context = contextOf(config, contextName);
  const cluster = named(config, 'cluster', text(context, 'cluster'));
  const user = named(config, 'user', text(context, 'user'));
  for (const unsupported of ['exec', 'auth-provider', 'username']) {
    if (unsupported in user) throw new Error(`"${unsupported}" credentials are not supported`);
  }
  if (text(user, 'as') !== undefined) throw new Error('impersonation with "as" is not supported');
  const pem = (fields: Section, field: string) => readInlineOrFile({ fields, directory }, field, readText);
  const ca = pem(cluster, 'certificate-authority');
  const [cert, key, tokenFile] = ['client-certificate', 'client-key', 'tokenFile'].map((field) => pem(user, field));
  const server = text(cluster, 'server');
  if (server === undefined) throw new Error('no server found for the cluster');
  return {
    server,
    token: text(user, 'token') ?? tokenFile?.trim(),
    proxyUrl: text(cluster, 'proxy-url'),
    tls: { ca, cert, key, serverName: text(cluster, 'tls-server-name') },
  };
}

function contextOf(config: Section, name = text(config, 'current-context')): Section {
  return named(config, 'context', name);
}

function text(section: Section, field: string): string | undefined {
  const value = section[field];
  return typeof value === 'string' && value !== '' ? value : undefined;
}

type EntryType = 'cluster' | 'context' | 'user';

/** Looks up an entry by name, e.g. in `clusters: [{name, cluster}]`. */
function findEntry(config: Section, entry: EntryType, name: string | undefined): Section | undefined {
  const rows: unknown = config[`${entry}s`];
  if (name === undefined || !Array.isArray(rows)) return undefined;
  const row: unknown = rows.find((one: unknown) => isRecord(one) && one['name'] === name);
  if (!isRecord(row)) return undefined;
  const fields = row[entry];
  return isRecord(fields) ? fields : {};
}

function named(config: Section, entry: EntryType, name: string | undefined): Section {
  return findEntry(config, entry, name) ?? throwMissing(entry, name);
}

function throwMissing(entry: EntryType, name: string | undefined): never {
  throw new Error(name === undefined ? `no ${entry} is set` : `${entry} "${name}" not found`);
}

/**
 * Reads a certificate, key or token, either from the base64 value of `<field>-data` or from the file whose path is in
 * `<field>`.
 */
export function readInlineOrFile(
  { fields, directory }: KubeconfigEntry,
  field: string,
  readText: ReadText = readTextFile,
): string | undefined {
  const data = text(fields, `${field}-data`);
  if (data !== undefined) return Buffer.from(data, 'base64').toString('utf8');
  const file = text(fields, field);
  return file === undefined ? undefined : readText(resolve(directory, file));
}

/** Validates the options of `connect`, and completes them from the variables of `flotilla endpoints`. */
import { readFileSync } from 'node:fs';
import { createSecureContext } from 'node:tls';
import { type Logger, decodeUtf8, errorMessageOf, isRecord, silentLogger } from '@flotilla/base';
import type { ConnectOptions, StoreTls } from './api.ts';
import { checkArgument, checkOptions, checkPositiveInteger, storeError } from '../errors.ts';

interface Settings extends Pick<ConnectOptions, 'login'> {
  readonly endpoints: readonly string[];
  readonly timeoutMs: number;
  readonly logger: Logger;
  readonly tls?: () => StoreTls;
}

export function resolveSettings(options: ConnectOptions, env: NodeJS.ProcessEnv): Settings {
  checkOptions(options, ['endpoints', 'tls', 'login', 'timeoutMs', 'logger']);
  const { endpoints: givenEndpoints, tls: givenTls, login, timeoutMs = 10_000 } = options;
  checkOptions(login, ['user', 'password'], 'login');
  checkPositiveInteger(timeoutMs, 'timeoutMs');
  checkArgument(givenEndpoints === undefined || Array.isArray(options.endpoints), 'endpoints must be an array');
  const endpoints = givenEndpoints ?? readEndpoints(env);
  const logger = options.logger ? adaptLogger(options.logger) : silentLogger;
  const read = (): StoreTls | undefined => {
    if (givenTls) return checkTls(typeof givenTls === 'function' ? givenTls() : givenTls);
    // The environment's certificates are shown only to the environment's store.
    const found = givenEndpoints ? undefined : readTls(env);
    return found && checkTls(found);
  };
  const first = read();
  const isPlain = endpoints.some((one) => one.startsWith('http://'));
  checkArgument(!first || !isPlain, 'an http:// endpoint cannot be used with TLS');
  const tls = first && renewing(first, read, logger);
  return { endpoints, timeoutMs, logger, ...(tls && { tls }), ...(login && { login }) };
}

/** Keeps the last usable certificates, because a renewal may be caught between writing the key and the certificate. */
function renewing(first: StoreTls, read: () => StoreTls | undefined, logger: Logger): () => StoreTls {
  let usable = first;
  return () => {
    try {
      usable = read() ?? usable;
    } catch (error) {
      logger.warn('failed to read the certificates again', { error: errorMessageOf(error) });
    }
    return usable;
  };
}

function checkTls(tls: StoreTls): StoreTls {
  checkArgument(isRecord(tls) && !('then' in tls), 'tls must be { ca, cert, key }, or return that without a promise');
  checkOptions(tls, ['ca', 'cert', 'key', 'serverName'], 'tls');
  const { ca, cert, key } = tls;
  const hasIdentity = cert !== undefined || key !== undefined;
  for (const [name, pem] of Object.entries(hasIdentity ? { ca, cert, key } : { ca })) {
    checkArgument(decodeUtf8(pem).includes('-----BEGIN'), `tls.${name} must be the content of a PEM file`);
  }
  try {
    if (hasIdentity) createSecureContext({ cert: decodeUtf8(cert), key: decodeUtf8(key) });
  } catch (cause) {
    throw storeError('ETCD_INVALID_ARGUMENT', `tls.cert and tls.key are no pair: ${errorMessageOf(cause)}`, cause);
  }
  return tls;
}

function adaptLogger(given: NonNullable<ConnectOptions['logger']>, context: object = {}): Logger {
  checkArgument(typeof given.info === 'function' && typeof given.warn === 'function', 'logger needs info and warn');
  const warn: Logger['warn'] = (message, fields) => given.warn(message, { ...context, ...fields });
  return {
    ...silentLogger,
    info: (message, fields) => given.info(message, { ...context, ...fields }),
    warn,
    error: warn,
    child: (fields) => adaptLogger(given, { ...context, ...fields }),
  };
}

function readEndpoints(env: NodeJS.ProcessEnv): readonly string[] {
  const list = env['FLOTILLA_STORE_ENDPOINTS'] || env['FLOTILLA_STORE_ENDPOINT'];
  if (list) return list.split(',').map((endpoint) => endpoint.trim());
  throw storeError('ETCD_ENDPOINTS', 'pass { endpoints } to connect(), or first run: eval "$(flotilla endpoints)"');
}

function readTls(env: NodeJS.ProcessEnv): StoreTls | undefined {
  const [ca, cert, key] = ['FLOTILLA_STORE_CACERT', 'FLOTILLA_STORE_CERT', 'FLOTILLA_STORE_KEY'].map((variable) => {
    const path = env[variable];
    try {
      return path ? readFileSync(path) : undefined;
    } catch (cause) {
      const remedy = 'if it was set for an earlier cluster, run: eval "$(flotilla endpoints)"';
      throw storeError('ETCD_INVALID_ARGUMENT', `${variable}: ${errorMessageOf(cause)}; ${remedy}`, cause);
    }
  });
  if (!ca && !cert && !key) return undefined;
  checkArgument(ca !== undefined, 'FLOTILLA_STORE_CACERT must be set to use a client certificate');
  const serverName = env['FLOTILLA_STORE_SERVER_NAME'];
  return { ca, ...(cert && { cert }), ...(key && { key }), ...(serverName && { serverName }) };
}

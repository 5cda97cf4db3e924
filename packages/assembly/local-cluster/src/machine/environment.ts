/**
 * Filters the environment of a cluster's processes, so that Node.js variables set in a developer's shell do not change
 * how the cluster runs.
 */
import { tmpdir } from 'node:os';
import { resolve } from 'node:path';
import { findTemporaryDirectory } from '@flotilla/base';

type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Environment variables that are not passed to a cluster's processes, because developers set them for their own
 * programs. Node reads most of them only at startup.
 */
const ignoredVariables = [
  'NODE_DEBUG',
  'NODE_DEBUG_NATIVE',
  'NODE_PENDING_DEPRECATION',
  'NODE_PRESERVE_SYMLINKS',
  'NODE_PRESERVE_SYMLINKS_MAIN',
  'NODE_REDIRECT_WARNINGS',
  'NODE_TLS_REJECT_UNAUTHORIZED',
  'NODE_USE_ENV_PROXY',
  'UV_THREADPOOL_SIZE',
  'UV_USE_IO_URING',
];

/**
 * Matches the parts of `NODE_OPTIONS` that are kept: the options that select the trusted CA certificates, and those
 * that Yarn Plug'n'Play needs to resolve Flotilla's dependencies.
 */
const keptOptions =
  /(?<=^|\s)(?:--use[-_](?:system|openssl|bundled)[-_]ca|--(?:require|experimental-loader) (?:"[^"]*\.pnp\.[\w.]+"|\S*\.pnp\.[\w.]+))(?=\s|$)/g;

/**
 * Returns the environment for a cluster's processes. If `FLOTILLA_NODE_OPTIONS` is set, it is used as `NODE_OPTIONS`.
 */
export function clusterEnvironment(env: Environment): Environment {
  const { NODE_OPTIONS: inherited = '', ...others } = env;
  const options = env['FLOTILLA_NODE_OPTIONS'] ?? (inherited.match(keptOptions) ?? []).join(' ');
  const kept = Object.entries(others).filter(([name]) => !ignoredVariables.includes(name));
  return { ...Object.fromEntries(kept), ...(options !== '' && { NODE_OPTIONS: options }) };
}

/**
 * Returns true if the environment has no Node.js settings that `clusterEnvironment` would change, so that a process
 * started with it can act as a cluster's supervisor.
 */
export function isClusterEnvironment(env: Environment): boolean {
  const wanted = clusterEnvironment(env);
  return ['NODE_OPTIONS', ...ignoredVariables].every((name) => (env[name] ?? '') === (wanted[name] ?? ''));
}

const pathVariables = ['DOCKER_CONFIG', 'NODE_EXTRA_CA_CERTS', 'SSL_CERT_FILE'];

/** Makes the paths in this process's environment absolute, and replaces a `TMPDIR` that is not usable. */
export function settlePathVariables(): void {
  for (const name of pathVariables) if (process.env[name]) process.env[name] = resolve(process.env[name]);
  const certificates = process.env['SSL_CERT_DIR']?.split(':').map((path) => path && resolve(path));
  if (certificates) process.env['SSL_CERT_DIR'] = certificates.join(':');
  const directory = findTemporaryDirectory();
  if (directory !== tmpdir()) process.env['TMPDIR'] = directory;
}

/**
 * Implements `--config-file`, which configures a store member with one YAML file in etcd's format. The keys are the
 * flag names, except that the TLS settings are grouped in sections. As in etcd, the file replaces all other flags and
 * the environment.
 */
import { readFileSync } from 'node:fs';
import { OperatingError, type OptionTable, isRecord, errorMessageOf } from '@flotilla/base';
import { parseDocument } from 'yaml';

type Section = Readonly<Record<string, string>>;

const sharedSecurity = [
  'cert-file',
  'key-file',
  'client-cert-auth',
  'trusted-ca-file',
  'auto-tls',
  'client-cert-file',
  'client-key-file',
] as const;

/** For each section of the config file, maps the section's keys to the corresponding flags. */
const sections: Readonly<Record<string, Section>> = {
  'client-transport-security': {
    ...Object.fromEntries(sharedSecurity.map((key) => [key, key])),
    'allowed-hostname': 'client-cert-allowed-hostname',
  },
  'peer-transport-security': {
    ...Object.fromEntries(sharedSecurity.map((key) => [key, `peer-${key}`])),
    'allowed-cn': 'peer-cert-allowed-cn',
    'allowed-hostname': 'peer-cert-allowed-hostname',
    'skip-client-san-verification': 'peer-skip-client-san-verification',
  },
  'discovery-config': { token: 'discovery-token' },
  'discovery-config.client': {
    endpoints: 'discovery-endpoints',
    'dial-timeout': 'discovery-dial-timeout',
    'request-timeout': 'discovery-request-timeout',
    'keepalive-time': 'discovery-keepalive-time',
    'keepalive-timeout': 'discovery-keepalive-timeout',
  },
  'discovery-config.client.secure': {
    cert: 'discovery-cert',
    key: 'discovery-key',
    cacert: 'discovery-cacert',
    'insecure-transport': 'discovery-insecure-transport',
    'insecure-skip-tls-verify': 'discovery-insecure-skip-tls-verify',
  },
  'discovery-config.client.auth': { username: 'discovery-user', password: 'discovery-password' },
};

/**
 * Keys from older etcd releases, which are ignored. etcd's sample file still contains them, and etcd 3.7 ignores them
 * too.
 */
const retired = new Set([
  'discovery',
  'discovery-fallback',
  'discovery-proxy',
  'enable-v2',
  'proxy',
  'proxy-dial-timeout',
  'proxy-failure-wait',
  'proxy-read-timeout',
  'proxy-refresh-interval',
  'proxy-write-timeout',
]);

/** Converts a config file to flags. @throws OperatingError `CONFIG_UNREADABLE` or `CONFIG_INVALID`, listing every problem. */
export function flagsOfConfigFile(file: string, table: OptionTable): readonly string[] {
  const document = parseDocument(contentOf(file));
  const problems = document.errors.map(({ message }) => message.split('\n')[0] ?? message);
  const config: unknown = problems.length > 0 ? {} : document.toJS();
  const flags: string[] = [];
  const read = (section: string, values: unknown): void => {
    if (!isRecord(values)) return void problems.push(`${section || 'the file'} is not a mapping of keys to values`);
    for (const [key, value] of Object.entries(values)) {
      const path = section === '' ? key : `${section}.${key}`;
      if (value === null || (section === '' && retired.has(key))) continue;
      if (path in sections) {
        read(path, value);
        continue;
      }
      const flag = section === '' ? key : sections[section]?.[key];
      const option = flag === undefined ? undefined : table[flag];
      const text = toFlagValue(value, { isDuration: option?.placeholder === 'DURATION' });
      if (!option) problems.push(`unknown key ${path}`);
      else if (text === undefined) problems.push(`${path} is not a single value`);
      else flags.push(`--${flag}=${text}`);
    }
  };
  read('', config ?? {});
  if (problems.length === 0) return flags;
  throw new OperatingError('CONFIG_INVALID', problems.map((problem) => `${file}: ${problem}`).join('\n'));
}

function contentOf(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch (error) {
    const text = `can't read the configuration ${file}: ${errorMessageOf(error)}`;
    throw new OperatingError('CONFIG_UNREADABLE', text, { cause: error });
  }
}

/**
 * Converts a YAML value to a flag value, or returns undefined if it is not a scalar or a list of scalars. A duration
 * without a unit is in nanoseconds, as in Go.
 */
function toFlagValue(value: unknown, { isDuration }: { readonly isDuration: boolean }): string | undefined {
  if (Array.isArray(value)) return value.every((item) => !isRecord(item)) ? value.map(String).join(',') : undefined;
  if (typeof value === 'number' && isDuration) return `${value}ns`;
  return typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean'
    ? String(value)
    : undefined;
}

/** The config file's sections and retired keys, exported for generating docs/reference/. */
export const storeConfigKeys = { sections, retired };

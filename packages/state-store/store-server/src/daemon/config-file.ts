/**
 * Implements `--config-file`, which configures a store member with one YAML file in etcd's format. The keys are the
 * flag names, except that the TLS settings are grouped in sections. As in etcd, the file replaces all other flags and
 * the environment.
 */
import { OperatingError, type OptionTable, isRecord, errorMessageOf } from '@flotilla/base';
import { parseConfig } from '@flotilla/base/config-file';
import type { Path, Problem } from '@flotilla/base/schema';
import { readTextFile } from '@flotilla/base/text-file';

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
  const config = parseConfig(contentOf(file), { file, code: 'CONFIG_INVALID' });
  const problems: Problem[] = [];
  const flags: string[] = [];
  const read = (section: Path, values: unknown): void => {
    if (!isRecord(values)) return void problems.push({ path: section, message: 'is not a mapping of keys to values' });
    for (const [key, value] of Object.entries(values)) {
      const path = [...section, key];
      if (value === null || (section.length === 0 && retired.has(key))) continue;
      if (Object.hasOwn(sections, path.join('.'))) {
        read(path, value);
        continue;
      }
      const flag = section.length === 0 ? key : sections[section.join('.')]?.[key];
      const option = flag === undefined ? undefined : table[flag];
      const isDuration = option?.placeholder === 'DURATION';
      // A name such as `no` or `007` stays as it is written.
      const written = option?.kind === 'string' && !isDuration ? config.textAt(path) : undefined;
      const text = written ?? toFlagValue(value, { isDuration });
      if (!option) problems.push({ path, message: 'is an unknown key' });
      else if (text === undefined) problems.push({ path, message: 'is not a single value' });
      else flags.push(`--${flag}=${text}`);
    }
  };
  read([], config.value);
  config.refuse(problems);
  return flags;
}

function contentOf(file: string): string {
  try {
    return readTextFile(file);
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

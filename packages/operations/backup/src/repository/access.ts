/**
 * Reads the location and credentials that restic needs to open a repository from the user's files. Any field of
 * `RepositoryAccess` may contain secrets.
 */
import { resolve } from 'node:path';
import { OperatingError, errorMessageOf, redact } from '@flotilla/base';
import { readFileBytes, readTextFile } from '@flotilla/base/text-file';

export interface RepositoryAccess {
  /** An absolute path, or a location in restic's syntax, such as `sftp:user@host:/path` or `s3:host/bucket`. */
  readonly location: string;
  readonly password: string;
  /** Environment variables for restic, such as `AWS_ACCESS_KEY_ID`. */
  readonly env: Readonly<Record<string, string>>;
  /**
   * For an SFTP repository, the contents of an SSH private key and of a `known_hosts` file. Default: root's SSH
   * configuration is used.
   */
  readonly sshKey?: string | undefined;
  readonly sshKnownHosts?: string | undefined;
}

/** The command-line flags that specify a repository. All fields except `repository` are file paths. */
export interface RepositoryFlags {
  readonly repository: string;
  readonly passwordFile?: string | undefined;
  readonly envFile?: string | undefined;
  readonly sshKey?: string | undefined;
  readonly sshKnownHosts?: string | undefined;
}

const invalid = (text: string): OperatingError => new OperatingError('INVALID_OPTIONS', text);

/**
 * Validates the repository flags, and reads the files that they refer to.
 * @throws OperatingError `INVALID_OPTIONS` if a flag is missing or invalid, or a file cannot be read
 */
export function readRepositoryAccess(flags: RepositoryFlags): RepositoryAccess {
  const given = flags.repository.replace(/^local:/, '');
  const location = isDirectory(given) ? resolve(given) : given;
  // The password is trimmed because restic also trims password files, so the same file works when restic is run
  // directly. Its bytes are not checked, because a repository may already have such a password.
  const password = readFlagFile('--password-file', flags.passwordFile, (file) =>
    readFileBytes(file).toString(),
  )?.trim();
  if (!password) throw invalid("--repository needs --password-file, a file that holds the repository's password");
  const env = parseEnvFile(readFlagFile('--env-file', flags.envFile) ?? '');
  const reserved = Object.keys(env).find((name) => /^RESTIC_(PASSWORD|REPOSITORY)/.test(name));
  if (reserved !== undefined)
    throw invalid(`--env-file must not set ${reserved}: use --repository and --password-file instead`);
  if ((flags.sshKey ?? flags.sshKnownHosts) !== undefined && !location.startsWith('sftp:'))
    throw invalid('--ssh-key and --ssh-known-hosts are for a repository that begins with sftp:');
  const sshKey = readFlagFile('--ssh-key', flags.sshKey);
  return { location, password, env, sshKey, sshKnownHosts: readFlagFile('--ssh-known-hosts', flags.sshKnownHosts) };
}

/** Matches one entry of an environment file: an assignment, a comment or an empty line. */
const envEntry =
  /[ \t]*(?:(?:export[ \t]+)?([\w.]+)[ \t]*=(?:[ \t]*"([^"]*)"|[ \t]*'([^']*)'|(?![ \t]*["'])(.*?))(?:[ \t]+#.*)?|#.*)?[ \t]*(?:\r?\n|$)/y;

/**
 * Parses lines of the form `NAME=value`. As in a shell, `#` starts a comment only after a space. Nothing is expanded,
 * because the values are passwords.
 */
function parseEnvFile(text: string): Readonly<Record<string, string>> {
  const entries: [string, string][] = [];
  for (envEntry.lastIndex = 0; envEntry.lastIndex < text.length;) {
    const start = envEntry.lastIndex;
    const [entry, name, double, single, plain = ''] = envEntry.exec(text) ?? [];
    if (entry === undefined)
      throw invalid(`line ${text.slice(0, start).split('\n').length} of --env-file is not NAME=value`);
    if (name !== undefined) entries.push([name, double ?? single ?? plain.trim()]);
  }
  return Object.fromEntries(entries);
}

function readFlagFile(
  flag: string,
  file: string | undefined,
  read: (file: string) => string = readTextFile,
): string | undefined {
  try {
    return file === undefined ? undefined : read(file);
  } catch (error) {
    throw invalid(`${flag} can't be read: ${errorMessageOf(error)}`);
  }
}

export function isDirectory(location: string): boolean {
  return !/^[a-z][a-z0-9]*:/.test(location);
}

/**
 * Redacts the repository password, the values of secret environment variables, and passwords in URLs from text that
 * will be shown or logged.
 */
export function redactSecrets(text: string, { password, env }: Pick<RepositoryAccess, 'password' | 'env'>): string {
  const variables = Object.entries(env).filter(([name]) => /KEY|SECRET|TOKEN|PASSWORD|SAS/.test(name));
  return redact(redactUrls(text), [password, ...variables.map(([, value]) => value)]);
}

export function redactUrls(text: string): string {
  return text.replace(/(https?:\/\/[^\s:/@]*):\S*@/g, '$1:***@');
}

/**
 * Returns the `ssh` arguments for connecting to the host of an SFTP repository. Supports both of restic's notations:
 * `sftp:user@host:path` and `sftp://user@host:port/path`.
 */
export function sshDestination(location: string): readonly string[] {
  if (!location.startsWith('sftp://')) return [location.split(':')[1] ?? ''];
  const { username, hostname, port } = new URL(location);
  return [
    ...(port === '' ? [] : ['-p', port]),
    ...(username === '' ? [] : ['-l', decodeURIComponent(username)]),
    hostname.replace(/^\[|\]$/g, ''),
  ];
}

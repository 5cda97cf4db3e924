/**
 * Installs and controls the service that runs a local cluster for a user: a systemd user unit on Linux, or a launchd
 * agent on macOS.
 */
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { type StateDirectory } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { unitArgument, unitString } from '@flotilla/linux';

export interface ServiceSpec {
  readonly state: StateDirectory;
  readonly argv: readonly string[];
  readonly directory: string;
  readonly env: Readonly<Record<string, string>>;
}

/**
 * A systemd user unit or launchd agent that runs a cluster. The methods throw OperatingError `SERVICE_FAILED` on
 * failure.
 */
export interface UserService {
  /** The path of the unit file or property list. The file exists only while the service is installed. */
  readonly file: string;
  /** Installs the service without starting it. The service starts automatically at the user's next login. */
  install(spec: ServiceSpec): Promise<void>;
  start(): Promise<void>;
  isRunning(): Promise<boolean>;
  /** Stops the service. This also ends the automatic restarts of a service that keeps failing. */
  stop(): Promise<void>;
  /** Uninstalls the service without stopping it, so a running cluster keeps running. */
  uninstall(): Promise<void>;
}

export function userService(name: string): UserService {
  return process.platform === 'darwin' ? launchAgent(name) : systemdUnit(name);
}

/** Returns the state directory for which the service is installed, or undefined if the service is not installed. */
export function installedFor({ file }: UserService): string | undefined {
  const root = existsSync(file) ? /Written for (\S+)/.exec(readFileSync(file, 'utf8'))?.[1] : undefined;
  return root && decodeURIComponent(root);
}

/**
 * Returns the comment text that records the state directory in a service file. Double dashes are escaped because XML
 * comments must not contain them.
 */
const origin = ({ root }: StateDirectory): string => `Written for ${encodeURI(root).replaceAll('--', '%2D%2D')}`;

async function run(...argv: readonly string[]): Promise<string> {
  const failed = (reason: string): OperatingError =>
    new OperatingError('SERVICE_FAILED', `${argv.join(' ')} failed: ${reason.trim()}`);
  const { code, stdout, stderr } = await runProgram(argv, { env: process.env }).catch((error: unknown) => {
    throw failed(errorMessageOf(error));
  });
  if (code !== 0) throw failed(stderr);
  return stdout.trim();
}

function write(file: string, content: string): void {
  mkdirSync(dirname(file), { recursive: true });
  replaceFile(file, content, { flush: true });
}

function systemdUnit(name: string): UserService {
  const unit = `${name}.service`;
  const units = join(process.env['XDG_CONFIG_HOME'] || join(homedir(), '.config'), 'systemd/user');
  const file = join(units, unit);
  const systemctl = (...args: readonly string[]): Promise<string> => run('systemctl', '--user', ...args);
  return {
    file,
    async install(spec) {
      const content = unitText(spec);
      await systemctl('show', '--property=Version').catch((cause: unknown) => {
        const text = `no systemd runs for this user (${errorMessageOf(cause)}): log in without su or sudo, or have your init system run \`flotilla up\``;
        throw new OperatingError('SERVICE_FAILED', text, { cause });
      });
      write(file, content);
      await systemctl('enable', unit);
    },
    start: async () => void (await systemctl('restart', unit)),
    isRunning: async () => (await systemctl('show', '--value', '--property=SubState', unit)) === 'running',
    stop: async () => void (await systemctl('stop', unit)),
    async uninstall() {
      for (const path of [join(units, 'default.target.wants', unit), file]) rmSync(path, { force: true });
      // Errors are ignored because no reload is needed if systemd is not running.
      await Promise.allSettled([systemctl('daemon-reload')]);
    },
  };
}

/**
 * Escapes a path for systemd unit settings that do not support quoting. Rejects a path that would corrupt the unit: a
 * line break would start a new setting, and a trailing backslash would swallow the next one.
 */
function path(text: string): string {
  if (/[\r\n]|[\\ \t]$/.test(text))
    throw new OperatingError(
      'SERVICE_FAILED',
      `the path ${JSON.stringify(text)} can't be written in a systemd unit: rename the directory`,
    );
  return text.replaceAll('%', '%%');
}

export function unitText({ state, argv, directory, env }: ServiceSpec): string {
  const [program = '', ...args] = argv;
  return `# ${origin(state)} by \`flotilla up --service\`. Change it with \`systemctl --user edit\`.
[Unit]
Description=Flotilla cluster ${path(state.root)}
ConditionPathExists=${path(state.root)}
ConditionPathExists=${path(directory)}

[Service]
Type=exec
WorkingDirectory=${path(directory)}
Environment=${Object.entries(env)
    .map(([key, value]) => unitString(`${key}=${value}`))
    .join(' ')}
ExecStart=${unitString(program)} ${args.map(unitArgument).join(' ')}
StandardOutput=append:${path(state.log('up'))}
Restart=on-failure
RestartSec=10
# The supervisor's processes end with it, except the pods of \`nodes.keepPods\`.
KillMode=process
# The supervisor waits for each pod, at most for the pod's grace period.
TimeoutStopSec=infinity
OOMPolicy=continue
Delegate=yes
TasksMax=infinity

[Install]
WantedBy=default.target
`;
}

function launchAgent(label: string): UserService {
  const file = join(homedir(), 'Library/LaunchAgents', `${label}.plist`);
  const domain = `gui/${process.getuid?.()}`;
  /** Returns the output of `launchctl print` for the agent, or an empty string if the agent is not loaded. */
  const status = (): Promise<string> => run('launchctl', 'print', `${domain}/${label}`).catch(() => '');
  const stop = async (): Promise<void> => {
    if ((await status()) !== '') await run('launchctl', 'bootout', `${domain}/${label}`);
  };
  return {
    file,
    install: (spec) => Promise.resolve(write(file, propertyList(label, spec))),
    async start() {
      await stop();
      await run('launchctl', 'bootstrap', domain, file);
    },
    isRunning: async () => /\bpid = \d|\(never exited\)/.test(await status()),
    stop,
    uninstall: () => Promise.resolve(rmSync(file, { force: true })),
  };
}

function propertyList(label: string, { state, argv, directory, env }: ServiceSpec): string {
  const escape = (text: string): string => text.replace(/[&<>\r]/g, (sign) => `&#${sign.charCodeAt(0)};`);
  const string = (text: string): string => `<string>${escape(text)}</string>`;
  const variables = Object.entries(env).map(([key, value]) => `<key>${escape(key)}</key>${string(value)}`);
  return `<?xml version="1.0" encoding="UTF-8"?>
<!-- ${origin(state)} by flotilla up -->
<plist version="1.0">
<dict>
  <key>Label</key>${string(label)}
  <key>ProgramArguments</key><array>${argv.map(string).join('')}</array>
  <key>WorkingDirectory</key>${string(directory)}
  <key>EnvironmentVariables</key><dict>${variables.join('')}</dict>
  <key>StandardOutPath</key>${string(state.log('up'))}
  <key>StandardErrorPath</key>${string(state.log('up'))}
  <key>ExitTimeOut</key><integer>3600</integer>
  <key>RunAtLoad</key><true/>
  <key>KeepAlive</key><dict><key>SuccessfulExit</key><false/></dict>
</dict>
</plist>
`;
}

/**
 * Tests the `flotilla` command line as a whole: its help, its shell completion, its validation of flags, and its errors
 * for unknown commands.
 */
import { failure, flotilla, output } from './support/flotilla.ts';
import { readFileSync } from 'node:fs';
import { type Command, CommanderError } from 'commander';
import t from 'tap';
import { withHelpFlagLast } from '../dist/help-requests.js';
import { addCluster, addMachine } from './support/clusters.ts';
import { emptyHome, write } from './support/home.ts';

const { createProgram } = await import('../dist/program.js');

t.afterEach(emptyHome);

function commandsBelow(parent: Command, path = ''): readonly (readonly [string, Command])[] {
  return parent.commands.flatMap((command) => [
    [path + command.name(), command] as const,
    ...commandsBelow(command, `${path}${command.name()} `),
  ]);
}
const program = await createProgram({ screen: {}, env: {} } as never);
const commands = new Map(commandsBelow(program));
const hidden = ['__complete'];

/** Parses a help text, and returns the names of the commands under each heading. */
function sectionsIn(help: string): Record<string, string> {
  const sections = help.split('\n\n').filter((section) => /^\S.*:\n {2}[a-z]/.test(section));
  return Object.fromEntries(
    sections.map((section) => [section.split('\n')[0] ?? '', section.match(/(?<=^ {2})[a-z-]+/gm)?.join(' ') ?? '']),
  );
}

void t.test('flotilla --help fits on one screen, and names only commands that exist', async (t) => {
  const help = await output('--help');
  t.match(help, /^(.{0,80}\n){1,23}$/);
  t.strictSame(
    help.match(/(?<=^ {2})\S+/gm)?.filter((name) => !commands.has(name)),
    [],
  );
  t.match(help, 'flotilla help --all');
  t.equal(await output('help'), help);
});

void t.test('flotilla help --all groups all commands under headings by purpose', async (t) => {
  const help = await output(withHelpFlagLast(['help', '--all']));
  t.match(help, /^Usage: flotilla \[options\] \[command\]\n\nA Kubernetes cluster/);
  t.match(help, /--version +print the version[^]*help \[command\] +display help/);
  t.strictSame(sectionsIn(help), {
    'A local cluster:': 'up down list kubeconfig destroy doctor chaos volume files',
    'A cluster of several machines (as root):':
      'init join check-config resume stop-pods leave token backup restore recover snapshot',
    'Any cluster:':
      'status endpoints node addons get top apply delete url logs dashboard why simulate image docker-env compose clusters',
    'Single components:': 'store apiserver scheduler controllers dns kubelet proxy nodes ingress',
    'Other commands:': 'certs completion envtest example version help',
  });
  t.hasStrict(sectionsIn(await output('clusters --help')), {
    'In the parent:': 'invite list kubeconfig apply delete remove',
    'In a child:': 'join agent leave',
  });
});

void t.test(
  'each command group, such as compose or volume, has its documented subcommands, arguments and aliases',
  async (t) => {
    const families = {
      addons: 'list, enable <addons...>, disable <addons...>',
      backup:
        'schedule, now, delete <id...>, cancel, accept <claim>, exclude <claim>, list, restore-namespace <name>, file [file]',
      compose:
        'up [services...], create [services...], scale <service=replicas...>, watch [services...], down [services...], stop [services...], start [services...], restart [services...], kill [services...], rm [services...], run <service> [command...], exec <service> <command...>, attach <service>, pause [services...], unpause [services...], commit <service> [image], export <service>, cp <source> <destination>, ls, ps [services...], volumes [services...], logs [services...], port <service> <port>, images [services...], top [services...], stats [services...], events [services...], wait <services...>, build [services...], pull [services...], push [services...], config [services...], convert [services...], version',
      files: 'rm <paths...>, chown <paths...>',
      image:
        'build <directory>, load <file>, save <images...>, pull <image>, push <image>, tag <image> <name>, ls, rm <images...>, prune',
      node: 'add [name], stop <name>, start <name>, remove|delete <name>, rotate-key',
      snapshot: 'list, save, schedule',
      token: 'create, list, revoke|delete <token>',
      volume:
        'list|ls, create <name>, export <claim>, import <claim> <file>, move <claim>, restore <claim>, reset <claim>, undelete <claim>, purge <id...>, clean <claim> <command...>, resume <claim>',
    };
    for (const [name, expected] of Object.entries(families)) {
      const family = commands.get(name) as Command;
      const help = family.createHelp();
      const terms = help.visibleCommands(family).map((one) => help.subcommandTerm(one).replace(' [options]', ''));
      t.equal(terms.join(', '), `${expected}, help [command]`);
    }
  },
);

void t.test('every command and flag that the help shows has a description', async (t) => {
  const unexplained = [...commands]
    .filter(([name]) => !hidden.includes(name))
    .flatMap(([name, command]) => [
      ...(command.description() === '' ? [name] : []),
      ...command.options
        .filter((one) => (!one.hidden && one.description === '') || !one.long)
        .map(({ flags }) => `${name} ${flags}`),
    ]);
  t.strictSame(unexplained, []);
  const parts = {
    up: /default:\s+the\s+current\s+project,[^]*A cluster remembers --nodes/,
    down: /\[name\][^]*name +name of the cluster; the same as --cluster/,
    get: /default:\s+the\s+namespace\s+of\s+the\s+kubeconfig's\s+context/,
    chaos: /components +whose leader[^]*Examples:\n {2}flotilla chaos/,
    certs: /A member is NAME/,
    endpoints: /FLOTILLA_PROTO_DIR/,
    clusters: /parent\$ flotilla clusters invite/,
    completion: /shell +the shell[^]*~\/\.bashrc/,
    'addons enable': /addons +names of add-ons/,
    'compose exec': /^(?![^]*--interactive)/,
  };
  for (const [name, part] of Object.entries(parts)) t.match(await output(`${name} --help`), part, name);
});

void t.test('asking for the help of an unknown command is an error, and does not print the general help', async (t) => {
  const cases = {
    'build --help': 'there is no command build; use `flotilla image build` or `flotilla compose build`',
    'what --help': "error: unknown command 'what'",
    'image what -h': "error: unknown command 'what'",
    'image help what': "error: unknown command 'what'",
    'compose -p shop publish --help': "does not support the command 'publish'",
  };
  for (const [line, message] of Object.entries(cases)) t.match(await failure(line), message, line);
  t.match(await output('image help build'), /^Usage: flotilla image build /);
  t.match(await output('backup out.bin --help'), /^Usage: flotilla backup /);
});

void t.test('withHelpFlagLast turns `help COMMAND` into `COMMAND --help`, and drops all other arguments', async (t) => {
  const cases = {
    help: 'help',
    'help help': 'help help',
    'help image build': 'image build --help',
    '--help up': 'up --help',
    'help up --name': 'up --help',
    'help compose exec web ls': 'compose exec --help',
    'logs help': 'logs help',
  };
  for (const [line, expected] of Object.entries(cases)) t.equal(withHelpFlagLast(line.split(' ')).join(' '), expected);
});

void t.test("flotilla's flags have their documented choices and defaults", async (t) => {
  const expected = {
    'backup list --output': 'json',
    'certs --days': '=365',
    'certs --dir': '=certs',
    'chaos --output': 'json',
    'clusters apply --namespace': '=default',
    'clusters invite --ttl': '=1h',
    'clusters join --admin-role': '=cluster-admin',
    'compose config --format': 'yaml json',
    'compose logs --tail': '=all',
    'compose ps --format': '=table',
    'compose up --pull': 'always missing never build',
    'dashboard --port': '=0',
    'endpoints --output': 'env json =env',
    'get --namespace': '=default',
    'get --output': 'wide yaml json name',
    'image build --network': 'default none',
    'init --container-runtime-endpoint': '=unix:///run/containerd/containerd.sock',
    'init --runtime': 'sandbox containerd',
    'init --state-dir': '=/var/lib/flotilla',
    'list --output': 'json',
    'simulate --output': 'table picture json =table',
    'token create --role': 'worker server =worker',
    'volume list --output': 'json',
    'volume restore --namespace': '=default',
  };
  for (const [usage, values] of Object.entries(expected)) {
    const [name = '', flag] = usage.split(/ (?=--)/);
    const { argChoices = [], defaultValue } = (commands.get(name) as Command).options.find(
      ({ long }) => long === flag,
    ) as {
      argChoices?: string[];
      defaultValue?: string;
    };
    t.equal([...argChoices, ...(defaultValue === undefined ? [] : [`=${defaultValue}`])].join(' '), values, usage);
  }
});

void t.test('flotilla rejects flags that contradict each other, such as up --new --adopt', async (t) => {
  const lines = [
    'up --new --adopt',
    'kubeconfig --path --merge',
    'compose volumes --prune --quiet',
    'compose up --abort-on-container-exit --abort-on-container-failure',
    'restore --passphrase-file=a --repository=b',
    ...['-d -w', '--wait --abort-on-container-exit', '--no-recreate --force-recreate', '--no-recreate -V'].map(
      (flags) => `compose up ${flags}`,
    ),
    ...['repository', 'password-file', 'env-file', 'ssh-key', 'ssh-known-hosts', 'interval', 'keep'].map(
      (flag) => `backup schedule --off --${flag}=1`,
    ),
  ];
  for (const line of lines) t.match(await failure(line), /cannot be used with[^]*\(use --help for usage\)/, line);
});

void t.test(
  'flotilla rejects an invalid number, duration or URL in a flag, and says which values are allowed',
  async (t) => {
    const cases = [
      ['up --nodes', ['x1', '1x', '99999'], /Give a number from 0 to \d+\./],
      ['up --members', ['2', '13', '31'], /Give 1, 3, 5 or 7/],
      ['chaos --rounds', ['0', '101', '+1', '1.5'], /Give a number from 1 to 100\./],
      ['compose logs --index', ['0', 'x1', '1x'], /positive integer/],
      ['down --timeout', ['soon'], /Give a duration such as 10s/],
      ['apply -f', ['http://a/b', 'https://a/b'], /URLs are not supported/],
    ] as const;
    for (const [flag, values, message] of cases)
      for (const value of values) t.match(await failure(`${flag} ${value}`), message, `${flag} ${value}`);
    t.match(await failure('chaos store scheduler controllers --rounds 100'), /^no cluster is up/);
  },
);

void t.test(
  'flotilla version, example and envtest print the version, the example manifest and the envtest directory',
  async (t) => {
    t.match(await output('version'), new RegExp(`^flotilla \\d+\\.\\d+\\.\\d+ \\(Node ${process.version}\\)\n$`));
    t.equal(await output('--version'), await output('version'));
    t.equal(await output('example'), readFileSync(new URL('../../../examples/web.yaml', import.meta.url), 'utf8'));
    t.match(await output('envtest'), /^\/.*envtest\/?\n$/);
  },
);

void t.test(
  'flotilla suggests its equivalent for a minikube command, and rejects unsupported Docker Compose flags and commands',
  async (t) => {
    const advice = {
      start: 'start; use `flotilla up --detach`',
      stop: 'stop; use `flotilla down`',
      service: 'service; use `flotilla url NAME`',
      tunnel: 'tunnel; use `flotilla url NAME`',
      profile: 'profile; use `flotilla list`',
      load: 'load; use `flotilla image load`',
      'compose run --dry-run web': 'has no preview for --dry-run',
      'compose publish web': "does not support the command 'publish'",
    };
    for (const [line, expected] of Object.entries(advice)) t.match(await failure(line), expected);
  },
);

void t.test(
  'for a verb or flag that only kubectl supports, flotilla prints the kubectl command for the same cluster',
  async (t) => {
    const hint = 'use kubectl for that: kubectl';
    t.equal(
      await failure([...'exec web --kubeconfig /k -it -- sh -c'.split(' '), 'a b', '--config', 'x']),
      `${hint} --kubeconfig /k exec web -it -- sh -c 'a b' --config x`,
    );
    t.equal(await failure('wait x', { env: { KUBECONFIG: '/k' } }), `${hint} wait x`);
    t.match(await failure('annotate x'), `${hint} --kubeconfig FILE annotate x\nno cluster is up`);
    for (const line of [
      'get po -w',
      'get po -o jsonpath',
      'top pods',
      'apply',
      'delete --now',
      'logs a b',
      '-n shop get po',
      '-n shop describe po',
    ])
      t.match(
        await failure(`${line} --kubeconfig=/k`),
        new RegExp(`^error: [^]*\nflotilla: ${hint} --kubeconfig /k ${line}$`),
        line,
      );
    for (const line of ['get', 'up --what get', '--what', 'what']) t.notMatch(await failure(line), 'kubectl', line);
    t.match(
      await failure(`scale --state-dir ${addMachine('worker').root}`),
      "FILE scale\na worker has no administrator's kubeconfig",
    );
  },
);

void t.test('flotilla reports an unexpected error in one line, and saves the stack trace to a file', async (t) => {
  const { code, stderr } = await flotilla(['certs', '--dir', 'a\0b']);
  const [, file = ''] =
    /^flotilla: .*null bytes.*\. This is a bug in Flotilla; the details for a report are in (\S+error\.txt)\n$/.exec(
      stderr,
    ) ?? [];
  t.equal(code, 1);
  t.match(readFileSync(file, 'utf8'), /\n {4}at /);
  t.match(await failure(`certs --dir ${write('file')}/below`), /ENOTDIR|EEXIST/, 'an error of the system is no bug');
});

void t.test('flotilla __complete completes commands, flags, flag values and cluster names', async (t) => {
  addCluster('mine');
  const cases = {
    'image bu': 'build',
    'help im': 'image',
    'volume ls --all': '--all-namespaces',
    'get -o ': 'wide yaml json name',
    'get --output = y': 'yaml',
    'get --output=j': '--output=json',
    'get --selector=': '',
    'get --what=': '',
    'get -A -o n': 'name',
    'compose -f up p': 'pause ps port pull push',
    'compose what ': '',
    'completion ': 'bash zsh fish',
    'completion bash ': '',
    'addons enable --cluster list ingress reg': 'registry',
    'apply -f ': '',
    __: '',
    'down ': 'mine',
    'down --cl': '--cluster',
    'down mine ': '',
    'down --timeout ': '',
    'down --name m': 'mine',
    'get --cluster m': 'mine',
    'get m': '',
    'kubeconfig ': '',
    'image load --name m': '',
  };
  for (const [line, expected] of Object.entries(cases))
    t.equal(
      (await output(`__complete -- ${line}`)).replaceAll(/\t.*/g, '').trim().replaceAll('\n', ' '),
      expected,
      line,
    );
  t.equal(await output('__complete -- versi'), 'version\tprint the version\n');
  t.match(await output('__complete'), /^up\t/);
  for (const shell of ['bash', 'zsh', 'fish']) t.match(await output(`completion ${shell}`), ' __complete -- ');
});

void t.test('no flotilla flag silently discards its first value when it is given twice', async (t) => {
  const unparsed = commandsBelow(await createProgram({ screen: {}, env: {} } as never));
  const dropping = unparsed.flatMap(([name, command]) =>
    command.options.flatMap((option) => {
      if (!option.required) return [];
      const [first = '1', second = option.argChoices ? first : '3'] = option.argChoices ?? [];
      const parse = (value: string) => command.parseOptions([`--${option.name()}`, value]);
      command.configureOutput({ writeErr: () => undefined });
      try {
        [first, second].forEach(parse);
      } catch (error) {
        if (error instanceof CommanderError) return [];
        throw error;
      }
      const kept: unknown = command.getOptionValue(option.attributeName());
      return first === second || (Array.isArray(kept) && kept.length === 2) ? [] : [`${name} ${option.flags}`];
    }),
  );
  t.strictSame(dropping, []);
  const twice = (flag: string) => `option '${flag}' takes one value, but is given twice with different values`;
  for (const [line, message] of Object.entries({
    'get pods -n a --namespace=b': twice('--namespace'),
    'simulate -f a -f b': twice('--filename'),
    'down --cluster a --name b': "option '--cluster' cannot be used with option '--name'",
    'compose -p a -p b ps': twice('--project-name'),
    'compose up --build --no-build': "option '--build' cannot be used with option '--no-build'",
  }))
    t.equal(await failure(line), `error: ${message}\n(use --help for usage)`, line);
  t.equal(await output('list -o json --output=json'), await output('list -o json'));
});

void t.test('flags are parsed into lists, numbers and the settings that their Docker spellings imply', async (t) => {
  const parse = async (name: string, flags: string) => {
    const command = new Map(commandsBelow(await createProgram({ screen: {}, env: {} } as never))).get(name) as Command;
    command.configureOutput({ writeErr: () => undefined }).parseOptions(flags.split(' '));
    return command.opts();
  };
  for (const [name, flags, expected] of [
    ['init', '--tls-san ab,c --tls-san d', { tlsSan: ['ab', 'c', 'd'] }],
    ['files rm', '--from 999', { from: 999 }],
    ['chaos', '--seed 4294967295', { seed: 2 ** 32 - 1 }],
    ['compose up', '--wait-timeout 0 -t 10000000', { waitTimeout: 0, timeout: 10_000_000 }],
    ['compose run', '-v a:/a --volumes b:/b --no-TTY', { volume: ['a:/a', 'b:/b'], tty: false }],
    ['compose exec', '--tty=false --index 123', { tty: false, index: 123 }],
  ] as const)
    t.hasStrict(await parse(name, flags), expected, flags);
  for (const [name, flag, ...values] of [
    ['files rm', '--from', '0', '-1', '1x'],
    ['chaos', '--seed', '4294967296', '-1', '1.5'],
    ['compose stop', '-t', '10000001', '-5s'],
    ['status', '--timeout', '0'],
  ] as const)
    for (const value of values) await t.rejects(parse(name, `${flag} ${value}`), /is invalid\. Give /, value);
});

/**
 * Tests a local cluster's user service, the records in its state directory, and how a directory is matched to a
 * project.
 */
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock } from '@flotilla/base';
import { prepareStateDirectory, shippedConfig, stateDirectory } from '@flotilla/cluster';
import { createDirectory, createFiles, describeFailure, onLinux, override } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { readNodeChanges, writeNodeChanges } from '../dist/config/node-changes.js';
import * as local from '../dist/index.js';
import { matchProject } from '../dist/project/match-project.js';
import { readPointer } from '../dist/project/pointer.js';
import { destroyState } from '../dist/state/destroy.js';
import { noteProjectPath } from '../dist/state/moved-state.js';
import { editKubeconfig, removeEntries, setEntry } from '../dist/user/kubeconfig-file.js';
import { installedFor, userService } from '../dist/user/user-service.js';

/**
 * Creates a temporary home directory with fake `systemctl` and `launchctl` scripts. Each script logs its arguments and
 * prints the file `answer`, or fails if that file is missing.
 */
function setUp(t: Test) {
  const home = createDirectory(t, { answer: '', calls: '', 'bin/': '' });
  for (const name of ['systemctl', 'launchctl'])
    writeFileSync(
      join(home, 'bin', name),
      `#!/bin/sh\necho "$*" >> ${home}/calls\n[ -e ${home}/answer ] || { echo no bus >&2; exit 1; }\ncat ${home}/answer\n`,
      { mode: 0o755 },
    );
  for (const [name, value] of Object.entries({
    HOME: home,
    XDG_STATE_HOME: '',
    XDG_CONFIG_HOME: '',
    PATH: `${home}/bin:/usr/bin:/bin`,
  }))
    override(t, process.env, name, value);
  const calls = () => {
    const lines = readFileSync(`${home}/calls`, 'utf8').split('\n').slice(0, -1);
    writeFileSync(`${home}/calls`, '');
    return lines;
  };
  return {
    home,
    calls,
    answer: (text?: string) => (text === undefined ? rmSync(`${home}/answer`) : writeFileSync(`${home}/answer`, text)),
  };
}
const spec = {
  state: stateDirectory('a--b 1%', '/s'),
  argv: ['/bin/node', 'up', '<&>'],
  directory: '/p',
  env: { A: '1', B: '2' },
};

void t.test('userService installs, starts, stops and uninstalls a systemd user unit', onLinux, async (t) => {
  const { home, calls, answer } = setUp(t);
  const service = userService('x');
  await service.install(spec);
  t.strictSame([service.file, installedFor(service)], [`${home}/.config/systemd/user/x.service`, spec.state.root]);
  const lines = readFileSync(service.file, 'utf8').replaceAll('"', '').split('\n');
  for (const line of [
    'ConditionPathExists=/s/a--b 1%%',
    'WorkingDirectory=/p',
    'Environment=A=1 B=2',
    'ExecStart=/bin/node up <&>',
    'StandardOutput=append:/s/a--b 1%%/logs/up.log',
  ])
    t.ok(lines.includes(line), line);
  await service.start();
  t.notOk(await service.isRunning());
  await service.stop();
  const link = `${home}/.config/systemd/user/default.target.wants/x.service`;
  createFiles('/', { [link]: '' });
  for (let i = 0; i < 2; i++) await service.uninstall();
  t.strictSame(
    calls(),
    [
      'show --property=Version',
      'enable x.service',
      'restart x.service',
      'show --value --property=SubState x.service',
      'stop x.service',
      'daemon-reload',
      'daemon-reload',
    ].map((call) => `--user ${call}`),
  );
  t.strictSame([existsSync(link), installedFor(service)], [false, undefined]);
  answer('running\n');
  t.ok(await service.isRunning());
  for (const directory of ['/p\n', '/p\\', '/p '])
    t.equal(
      await describeFailure(service.install({ ...spec, directory })),
      `SERVICE_FAILED: the path ${JSON.stringify(directory)} can't be written in a systemd unit: rename the directory`,
    );
  answer();
  t.equal(
    await describeFailure(service.install(spec)),
    'SERVICE_FAILED: no systemd runs for this user (systemctl --user show --property=Version failed: no bus): log in without su or sudo, or have your init system run `flotilla up`',
  );
  override(t, process.env, 'PATH', home);
  t.match(await describeFailure(service.stop()), /^SERVICE_FAILED: systemctl --user stop x.service failed: \S/);
});

void t.test('userService reloads the launchd agent on macOS each time it is started', onLinux, async (t) => {
  const { home, calls, answer } = setUp(t);
  override(t, process, 'platform', 'darwin');
  const [service, domain] = [userService('x'), `gui/${process.getuid?.()}`];
  await service.install(spec);
  t.strictSame([service.file, installedFor(service)], [`${home}/Library/LaunchAgents/x.plist`, spec.state.root]);
  for (const part of [
    '<!-- Written for /s/a%2D%2Db%201%25 by',
    '<array><string>/bin/node</string><string>up</string><string>&#60;&#38;&#62;</string></array>',
    '<dict><key>A</key><string>1</string><key>B</key><string>2</string></dict>',
    'OutPath</key><string>/s/a--b 1%/logs/up.log<',
    'ErrorPath</key><string>/s/a--b 1%/logs/up.log<',
  ])
    t.match(readFileSync(service.file, 'utf8'), part);
  answer('pid = 7');
  await service.start();
  t.strictSame(calls(), [`print ${domain}/x`, `bootout ${domain}/x`, `bootstrap ${domain} ${service.file}`]);
  for (const [text, runs] of [
    ['pid = 7', true],
    ['last exit code = (never exited)', true],
    ['last exit code = 1', false],
    [undefined, false],
  ] as const) {
    answer(text);
    t.equal(await service.isRunning(), runs);
  }
  await service.stop();
  for (let i = 0; i < 2; i++) await service.uninstall();
  t.notOk(existsSync(service.file));
});

void t.test(
  "refreshRegistrations updates the systemd unit and the user's cluster list after a state directory moves, and removeRegistrations unregisters the cluster",
  onLinux,
  async (t) => {
    const { home, calls } = setUp(t);
    const [state, moved] = [stateDirectory('One', `${home}/My Shop`), stateDirectory('two', home)];
    const listed = () => local.listedClusters().map(({ root }) => root);
    prepareStateDirectory(state);
    t.match(local.kubeconfigContextName(state), /^flotilla-my-shop-one-[\da-f]{6}$/);
    t.notOk(await local.uninstallService(state));
    await local.installService({ ...spec, state });
    const { file } = local.clusterUserService(state);
    calls();
    for (let i = 0; i < 2; i++) await local.refreshRegistrations({ ...spec, state });
    t.strictSame([calls(), listed()], [[], [state.root]]);
    renameSync(state.root, moved.root);
    await local.refreshRegistrations({ ...spec, state: moved });
    t.strictSame(
      [existsSync(file), installedFor(local.clusterUserService(moved)), listed()],
      [false, moved.root, [moved.root]],
    );
    calls();
    await local.removeRegistrations(moved);
    t.strictSame(
      [calls(), listed()],
      [[`--user stop ${local.kubeconfigContextName(moved)}.service`, '--user daemon-reload'], []],
    );
    symlinkSync(moved.root, state.root);
    await destroyState(state, systemClock);
    t.notOk(existsSync(moved.root));
  },
);

void t.test('a cluster remembers each path at which its project has started it', async (t) => {
  const { home } = setUp(t);
  const project = await local.claimProject(`${home}/a`);
  const state = stateDirectory('c', project.base);
  prepareStateDirectory(state);
  for (const name of ['a', 'b', 'b']) {
    await local.claimProject(`${home}/${name}`, project);
    noteProjectPath(state);
  }
  t.strictSame(JSON.parse(readFileSync(state.projectPaths, 'utf8')), [`${home}/a`, `${home}/b`]);
});

void t.test(
  "readLastStart adjusts the paths in a cluster's saved settings after the project directory is renamed, and reports a damaged settings file",
  async (t) => {
    const { home } = setUp(t);
    const path = `${home}/shop`;
    mkdirSync(path);
    const project = await local.claimProject(path);
    const state = stateDirectory('c', project.base);
    local.writePointer(path, project.id);
    t.strictSame(
      [await local.claimProject(path), readPointer(path), readFileSync(`${path}/.flotilla/.gitignore`, 'utf8')],
      [project, { type: 'valid', id: project.id }, '*\n'],
    );
    prepareStateDirectory(state);
    t.equal(local.readLastStart(state), undefined);
    const start = {
      sequence: 1,
      config: shippedConfig('local'),
      registries: '/etc/r.yaml',
      manifests: `${path}/k8s`,
      nodes: 2,
      members: 3,
    };
    local.writeLastStart(state, start);
    t.has(JSON.parse(readFileSync(state.lastStart, 'utf8')), { config: 'local', registries: '/etc/r.yaml' });
    t.match(local.kubeconfigContextName(state), /^flotilla-shop-c-/);
    renameSync(path, `${path}2`);
    t.has(local.findProjectClusters(`${path}2`), { match: { type: 'renamed' }, clusters: [{ root: state.root }] });
    const renamed = await local.claimProject(`${path}2`, project);
    t.strictSame(local.readLastStart(state), { ...start, manifests: `${path}2/k8s` });
    for (const [content, why] of [
      ['{}', 'sequence '],
      ['1', 'its content '],
    ] as const) {
      writeFileSync(state.lastStart, content);
      t.match(
        await describeFailure(() => local.readLastStart(state)),
        new RegExp(`^STATE_BROKEN: ${state.lastStart} is damaged \\(${why}.*\\): repair or remove it$`),
      );
    }
    t.strictSame(readNodeChanges(state), { added: [], stopped: [], removed: [] });
    writeNodeChanges(state, { added: [], stopped: [], removed: ['ab', 'cd'] });
    t.strictSame(readNodeChanges(state).removed, ['ab', 'cd']);
    local.releaseProject(renamed);
    t.equal(readPointer(renamed.path).type, 'valid');
    rmSync(state.root, { recursive: true });
    local.releaseProject(renamed);
    t.strictSame([readPointer(renamed.path), existsSync(project.base)], [{ type: 'missing' }, false]);
    for (const text of [`x${project.id}`, `${project.id}x`]) {
      writeFileSync(local.pointerFile(renamed.path), text);
      t.strictSame(readPointer(renamed.path), { type: 'damaged' });
    }
    override(t, process.env, 'XDG_STATE_HOME', `${home}/calls`);
    t.match(
      await describeFailure(local.claimProject(path)),
      /^STATE_UNUSABLE: the state can't be kept in .*: set XDG_STATE_HOME, or give --state-dir$/,
    );
  },
);

void t.test(
  "matchProject identifies a project by its recorded path, then by its .flotilla/project-id file, then by the directory's fingerprint",
  async (t) => {
    const projects = [
      ['empty', false],
      ['here', true],
      ['gone', true],
    ].map(([name, hasState]) => ({
      id: `${name}`,
      path: `/${name}`,
      base: '',
      hasState: hasState === true,
      fingerprint: name === 'gone' ? 'f' : undefined,
    }));
    for (const [path, id, fingerprint, expected] of [
      ['/here', 'gone', 'f', 'own here'],
      ['/x', 'gone', undefined, 'renamed gone'],
      ['/x', 'here', 'f', 'copied here conflict'],
      ['/x', 'missing', 'f', 'unmarked gone conflict'],
      ['/x', 'other', undefined, 'unknown conflict'],
      ['/empty', 'damaged', undefined, 'unknown conflict'],
      ['/empty', 'empty', undefined, 'own empty'],
      ['/x', 'empty', undefined, 'new'],
      ['/x', 'missing', undefined, 'new'],
    ] as const) {
      const pointer = id === 'missing' || id === 'damaged' ? { type: id } : ({ type: 'valid', id } as const);
      const match = matchProject({ path, pointer, fingerprint, projects, exists: (one) => one !== '/gone' });
      t.equal(
        [match.type, 'project' in match && match.project.id, local.isConflict(match) && 'conflict']
          .filter(Boolean)
          .join(' '),
        expected,
      );
    }
  },
);

void t.test(
  "editKubeconfig creates a missing file, keeps a JSON file as JSON, and removes only Flotilla's entries",
  async (t) => {
    const file = join(createDirectory(t), 'a/b/config');
    await editKubeconfig(file, (document) => setEntry(document, 'user', 'u', { key: 'k' }));
    t.equal(readFileSync(file, 'utf8'), 'apiVersion: v1\nkind: Config\nusers:\n- name: u\n  user:\n    key: k\n');
    const context = (name: string, cluster: string, user: string) => ({ name, context: { cluster, user } });
    const theirs = [context('a', 'krucible-c', 'u'), context('b', 'x', 'flotilla-admin@c')];
    writeFileSync(
      file,
      ` ${JSON.stringify({ users: [{ name: 'u', user: { 'key-data': 'x' } }], contexts: [...theirs, context('renamed', 'krucible-c', 'flotilla-admin@c')], 'current-context': 'a' })}`,
    );
    await editKubeconfig(file, (document) => [
      setEntry(document, 'user', 'u', { key: 'k' }),
      removeEntries(document, 'c'),
    ]);
    t.strictSame(JSON.parse(readFileSync(file, 'utf8')), {
      users: [{ name: 'u', user: { key: 'k' } }],
      contexts: theirs,
      'current-context': 'a',
    });
    for (const text of ['kind: Pod', 'users: 1']) {
      writeFileSync(file, text);
      t.equal(
        await describeFailure(editKubeconfig(file, () => undefined)),
        `INVALID_KUBECONFIG: ${file} is unchanged: not a kubeconfig`,
      );
    }
  },
);

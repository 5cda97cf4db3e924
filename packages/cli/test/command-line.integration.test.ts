/**
 * Tests the real `flotilla` executable from a bash shell: completion, finding the project, dispatch to daemons, and
 * output through pipes.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';

const command = fileURLToPath(new URL('../bin/flotilla.js', import.meta.url));

/**
 * A bash snippet that defines the function `cluster NAME`. The function creates a fake cluster state for the project in
 * the working directory, and sets `$base` to the directory that contains it.
 */
const clusterFunction = `cluster() {
  base=$XDG_STATE_HOME/flotilla/projects/0123456789abcdef
  mkdir -p "$base/$1"/{pki/store,logs}
  echo 1 >"$base/$1/format"
  echo "{\\"path\\": \\"$(pwd -P)\\"}" >"$base/project.json"
}`;

function bash(script: string): string {
  const flotilla = `flotilla() { "${process.execPath}" "${command}" "$@"; }`;
  return spawnSync('bash', ['-c', `exec 2>&1; ${flotilla}; ${clusterFunction}; ${script}`], { encoding: 'utf8' })
    .stdout;
}

void t.test('flotilla refuses a Node that is older than the supported releases', async (t) => {
  const { engines } = JSON.parse(readFileSync(new URL('../../../package.json', import.meta.url), 'utf8')) as {
    engines: { node: string };
  };
  const oldest = engines.node.replace('>=', '');
  function runOn(version: string) {
    const pretend = `data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '${version}' })`;
    return spawnSync(process.execPath, ['--import', pretend, command, '--version'], { encoding: 'utf8' });
  }
  for (const version of ['18.20.8', '20.14.0'])
    t.match(runOn(version), { status: 1, stderr: `flotilla: Node ${oldest} or newer is needed` });
  for (const version of [`${oldest}.0`, '22.0.0']) t.equal(runOn(version).status, 0, version);
});

void t.test("bash completion completes flotilla's commands, flags and flag values", needs('bash'), (t) => {
  const cases = {
    'image bu': 'build',
    'get pods --all': '--all-namespaces',
    'get --output = y': 'yaml',
    'addons enable --cluster list ingress reg': 'registry',
    'apply -f ""': '',
  };
  const script = `eval "$(flotilla completion bash)"
    tab() { COMP_WORDS=(flotilla "$@"); COMP_CWORD=$#; _flotilla flotilla "\${!#}"; echo "\${COMPREPLY[*]}"; }
    tab ${Object.keys(cases).join('; tab ')}`;
  t.equal(bash(script), `${Object.values(cases).join('\n')}\n`);
  t.end();
});

void t.test(
  'flotilla destroy does not search for a cluster above the root of the current project',
  needs('bash'),
  (t) => {
    const script = `home=$(mktemp -d); cd "$home"; export XDG_STATE_HOME=$home; cluster mine
    mkdir -p plain/src clone/{.git,src} destroyed/{.flotilla,src}
    for project in plain clone destroyed; do (cd $project/src; flotilla destroy 2>&1 | head -1); done; rm -r "$home"`;
    t.match(bash(script), /would remove cluster mine.*\n.*no local cluster.*\n.*no local cluster/);
    t.end();
  },
);

void t.test(
  'flotilla finds its project from a subdirectory, and suggests commands with the executable path that the user invoked',
  needs('bash'),
  (t) => {
    const script = `home=$(mktemp -d); cd "$home"; export XDG_STATE_HOME=$home; cluster mine
    mkdir -p src/deep src/.bin; ln -s "${command}" src/.bin/flotilla; cd src
    PATH=$PWD/.bin:$PATH "${process.execPath}" .bin/flotilla status; echo "exit $?"; rm -r "$home"`;
    t.match(
      bash(script),
      /^flotilla: no cluster is up in the project \S+\/tmp\.\w+: `\.\/\.bin\/flotilla up` starts one\nexit 1\n$/,
    );
    t.end();
  },
);

void t.test(
  "the flotilla executable runs daemons such as dns and the store's snapshot commands, but rejects the internal command `agent`",
  needs('bash'),
  (t) => {
    const script = `flotilla dns -h | head -1; flotilla store snapshot --help | head -1; flotilla store restore; echo "exit $?"; flotilla agent`;
    t.match(
      bash(script),
      /^flotilla dns: \w.*\nflotilla store snapshot status FILE: .*\nflotilla: name the snapshot first: .*\nexit 1\nerror: unknown command 'agent'/,
    );
    t.end();
  },
);

void t.test('`flotilla help store` prints the flags of that daemon', needs('bash'), (t) => {
  t.match(bash('flotilla help store'), /^flotilla store: .*--data-dir/s);
  t.end();
});

void t.test(
  'flotilla flushes all of its output before it exits, even if the reader of its pipe is slow',
  needs('bash'),
  (t) => {
    // The pipe is full before the command writes, and the pipe's reader starts reading only two seconds later.
    const script = `{ head -c 65536 /dev/zero; flotilla version; } | { sleep 2; tail -c +65537; }`;
    t.equal(bash(script), bash('flotilla version'));
    t.end();
  },
);

const needsFullDisk = existsSync('/dev/full') ? needs('bash') : { skip: 'needs /dev/full' };

void t.test('flotilla fails if its output does not fit on the disk', needsFullDisk, (t) => {
  t.match(bash('flotilla example 2>&1 >/dev/full; echo "exit $?"'), /no space left.*\nexit 1\n$/);
  t.end();
});

void t.test('flotilla exits with 0 if the reader of its output closes the pipe early', needs('bash'), (t) => {
  t.equal(bash('flotilla example | true; echo "exit ${PIPESTATUS[0]}"'), 'exit 0\n');
  t.end();
});

import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import t from 'tap';

const command = fileURLToPath(new URL('../bin/flotilla.js', import.meta.url));

/** Defines `cluster NAME`, which gives the project in the working directory a cluster, and sets `$base` to where that is. */
const clusterFunction = `cluster() {
  base=$XDG_STATE_HOME/flotilla/projects/0123456789abcdef
  mkdir -p "$base/$1"/{pki/store,logs}
  echo "{\\"path\\": \\"$(pwd -P)\\"}" >"$base/project.json"
}`;

function bash(script: string): string {
  const flotilla = `flotilla() { "${process.execPath}" "${command}" "$@"; }`;
  return spawnSync('bash', ['-c', `exec 2>&1; ${flotilla}; ${clusterFunction}; ${script}`], { encoding: 'utf8' })
    .stdout;
}

void t.test('bash completes commands, flags and their choices', (t) => {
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

void t.test("the names of a project's clusters are completed", (t) => {
  const script = `home=$(mktemp -d); cd "$home"; export XDG_STATE_HOME=$home; cluster mine
    for words in down 'get --cluster' 'image load --name'; do flotilla __complete -- $words m; done; rm -r "$home"`;
  t.equal(bash(script), 'mine\nmine\n');
  t.end();
});

void t.test("what only kubectl can do is answered with kubectl's command", (t) => {
  t.equal(
    bash(`flotilla exec web --kubeconfig /k -it -- sh -c 'a b' --config x; echo $?`),
    "flotilla: use kubectl for that: kubectl --kubeconfig /k exec web -it -- sh -c 'a b' --config x\n1\n",
  );
  t.match(bash('flotilla get po -w --kubeconfig=/k'), /unknown option '-w'[^]*: kubectl --kubeconfig \/k get po -w\n$/);
  t.end();
});

void t.test("minikube's commands lead to ours, and a laptop's user is not sent to sudo", (t) => {
  t.match(bash('flotilla stop'), 'use `flotilla down`');
  t.match(bash('flotilla why deploy/web'), 'deploy/web is not a pod');
  t.match(bash('flotilla snapshot save --state-dir /nowhere'), 'in no cluster of `init` or `join`');
  t.end();
});

void t.test('`destroy` finds no cluster beyond its project', (t) => {
  const script = `home=$(mktemp -d); cd "$home"; export XDG_STATE_HOME=$home; cluster mine
    mkdir -p plain/src clone/{.git,src} destroyed/{.flotilla,src}
    for project in plain clone destroyed; do (cd $project/src; flotilla destroy 2>&1 | head -1); done; rm -r "$home"`;
  t.match(bash(script), /would remove cluster mine.*\n.*no local cluster.*\n.*no local cluster/);
  t.end();
});

void t.test('a plain `up` prefers a cluster to its backup', (t) => {
  const script = `home=$(mktemp -d); cd "$home"; export XDG_STATE_HOME=$home; cluster mine
    echo '{"sequence":1,"config":"/gone.yaml"}' >$base/mine/up.json
    cp -a $base/{mine,backup}; echo 1@elsewhere >$base/backup/origin; flotilla up; rm -r "$home"`;
  t.match(bash(script), /give --name mine /);
  t.end();
});

void t.test("a stranger's compose file can't write control characters to the terminal", (t) => {
  const escapes = String.raw`\e]0;title\a\e[2K\x9b1A\r`;
  const script = `cd "$(mktemp -d)"
    cat >compose.yaml <<'END'
services: {web: {image: "${escapes}", profiles: ["${escapes}"], labels: {"${escapes}": a}, build: .}}
END
    echo 'services: {web: {"${escapes}": a}}' >unknown.yaml
    for words in config 'config --format json' 'config --images' convert '-f unknown.yaml config'; do
      flotilla compose -p shop --profile '*' $words; echo "exit $?"
    done; rm -r "$PWD"`;
  const output = bash(script);
  t.same(output.match(/exit \d/g), ['exit 0', 'exit 0', 'exit 0', 'exit 0', 'exit 1']);
  t.match(output, /not a valid name for an annotation[^]*unknown key/);
  t.notMatch(output, /(?!\n)\p{Cc}/u);
  t.end();
});

/** Saves each kind of file in the ways that people do, and compares what Flotilla reads with kubectl and Compose. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '@flotilla/base';
import { loadKubeconfig } from '@flotilla/base/kubeconfig';
import { readManifests } from '@flotilla/cluster/manifests';
import { loadProject } from '@flotilla/compose/project';
import { readRegistrySettings } from '@flotilla/oci';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import { readConfiguration } from '@flotilla/scheduler';
import t from 'tap';
import { kubernetesProgram, programPath, skipWithout } from '../support/programs.ts';

const crlf = (text: string): string => text.replaceAll('\n', '\r\n');
const wide = (text: string): Buffer => Buffer.from(`\uFEFF${crlf(text)}`, 'utf16le');

/** Forms that mean the same as the clean file. */
const encodings: Readonly<Record<string, (text: string) => string | Buffer>> = {
  clean: String,
  CRLF: crlf,
  BOM: (text) => `\uFEFF${text}`,
  'UTF-16LE': wide,
  'UTF-16BE': (text) => wide(text).swap16(),
  'no final line break': (text) => text.trimEnd(),
};
const yamlForms: typeof encodings = {
  ...encodings,
  'markers around it': (text) => `---\n${text}---\n`,
  'a comment first': (text) => `# note\n\n${text}...\n`,
  'trailing blanks': (text) => text.replaceAll('\n', ' \t\n'),
  'lists that continue at their key': (text) => text.replace(/^( *)(\S+): \[(.*)\]$/gm, '$1$2: [\n$1$3\n$1]'),
  'strings that continue at their key': (text) => text.replace(/^( *)(\S+): "(\S+) (.*)"$/gm, '$1$2: "$3\n$1$4"'),
};
/** Forms that must be refused with the line and the cause. */
const refusals = [
  [(text: string) => Buffer.from(text, 'latin1'), /line \d+ of \S.* is not valid UTF-8/],
  [(text: string) => Buffer.from(text, 'utf16le'), /line \d+ of \S.* (has a NUL character|is not valid UTF-8): save/],
] as const;

const directory = temporaryDirectory(t);
const file = join(directory, 'file.yaml');
const runPeer = (program: string, ...args: string[]): unknown => {
  const { status, stdout } = spawnSync(program, args, { cwd: directory, env: { HOME: directory }, encoding: 'utf8' });
  return status === 0 ? JSON.parse(stdout) : undefined;
};
const kubectl = (...args: string[]) => runPeer(kubernetesProgram('kubectl'), ...args, '--output=json');
const compose = (...args: string[]) =>
  runPeer(join(programPath('docker-compose'), 'bin/docker-compose'), ...args, 'config', '--format=json') as
    | { services: { web: { environment: unknown } } }
    | undefined;
const loadEnvironment = (path: string) => ({
  ...loadProject({ cwd: directory, env: {}, files: [path], warn() {} }).services['web']?.environment,
});
const withEnvFile = join(directory, 'compose.yaml');
writeFileSync(withEnvFile, 'name: a\nservices: { web: { image: web, env_file: file.yaml } }');

const scalars = 'yes, No, y, on, 0777, 089, 0o17, 0x1F, 0b11, 1_000, +1, .5, 1e3, 1., 1:30, 2001-01-01, ~, ., e2';

const kinds: Readonly<Record<string, { text: string; read(): unknown; peer?(): unknown; forms?: typeof encodings }>> = {
  manifest: {
    text: `apiVersion: example.com/v1\nkind: A\nmetadata:\n  name: a\nspec:\n  text: "grüße x"\n  list: [${scalars}]\n`,
    read: () => readManifests(file)[0]?.object['spec'],
    peer: () => (kubectl('label', '--local', '-f', file, 'a=b') as { spec: unknown } | undefined)?.spec,
  },
  kubeconfig: {
    text: 'apiVersion: v1\nkind: Config\ncurrent-context: "grüße x"\ncontexts: [{ name: grüße x, context: { cluster: a, user: a } }]\nusers: [{ name: a }]\nclusters: [{ name: a, cluster: { server: "http://a" } }]\n',
    read: async () => (await loadKubeconfig(file)).server,
    peer: () =>
      (
        kubectl('config', 'view', '--minify', '--kubeconfig', file) as
          | { clusters: [{ cluster: { server: string } }] }
          | undefined
      )?.clusters[0].cluster.server,
  },
  'compose.yaml': {
    text: 'name: a\nservices:\n  web:\n    image: web\n    command: [a, b]\n    environment:\n      A: "grüße x"\n      B: yes\n      C: 0777\n',
    read: () => loadEnvironment(file),
    peer: () => compose('--file', file)?.services.web.environment,
  },
  env_file: {
    text: 'A=grüße\nB="a b"\n',
    forms: encodings,
    read: () => loadEnvironment(withEnvFile),
    peer: () => compose('--file', withEnvFile)?.services.web.environment,
  },
  'registries.yaml': {
    text: 'mirrors:\n  a.io:\n    endpoint: [https://m.io]\nconfigs:\n  a.io:\n    auth:\n      password: "grüße x"\n',
    read: () => readRegistrySettings(file).credentialsOf('a.io', { isForTenant: false }),
  },
  "the scheduler's config": {
    text: '# grüße\napiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\nprofiles: [{ schedulerName: a }]\n',
    read: () => readConfiguration(file),
  },
};

const skip = skipWithout('kubernetes') || skipWithout('docker-compose');

for (const [kind, { text, read, peer, forms = yamlForms }] of Object.entries(kinds)) {
  await t.test(`${kind} reads the same however it is saved, and as it does in its peer`, { skip }, async (t) => {
    writeFileSync(file, text);
    const clean = await read();
    if (peer) t.strictSame(clean, peer());
    for (const [form, save] of Object.entries(forms)) {
      writeFileSync(file, save(text));
      t.strictSame(await read(), clean, form);
    }
    for (const [save, cause] of refusals) {
      writeFileSync(file, save(text));
      t.match(await Promise.resolve().then(read).then(String, errorMessageOf), cause);
    }
  });
}

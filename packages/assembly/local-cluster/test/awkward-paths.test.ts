/** Sends awkward paths through the files that a local cluster writes for other programs. */
import { readFileSync } from 'node:fs';
import { errorCodeOf } from '@flotilla/base';
import { coreScalars, parseYaml } from '@flotilla/base/parse-yaml';
import { awkwardTexts } from '@flotilla/base/test/support/awkward-texts';
import { createDirectory, override } from '@flotilla/base/test/support/bench';
import { stateDirectory } from '@flotilla/cluster';
import t from 'tap';
import { editKubeconfig, setEntry } from '../dist/user/kubeconfig-file.js';
import { type ServiceSpec, installedFor, unitText, userService } from '../dist/user/user-service.js';

const paths = awkwardTexts.map((text) => `/p${text}`);
const specWith = (path: string): ServiceSpec => ({
  state: stateDirectory('c', path),
  argv: [path, path],
  directory: path,
  env: { PATH: path },
});

void t.test("a path adds no setting to a user's systemd unit, and removes none", async (t) => {
  const keysOf = (path: string): string =>
    unitText(specWith(path))
      .replaceAll('\\\n', ' ')
      .split(/[\r\n]/)
      .map((line) => line.replace(/[= ].*/s, ''))
      .join();
  const isSafe = (path: string): boolean => {
    try {
      return keysOf(path) === keysOf('/p');
    } catch (error) {
      return errorCodeOf(error) === 'SERVICE_FAILED';
    }
  };
  t.strictSame(
    paths.filter((path) => !isSafe(path)),
    [],
  );
});

void t.test("a launchd agent's property list has every path as one string", async (t) => {
  override(t, process.env, 'HOME', createDirectory(t));
  override(t, process, 'platform', 'darwin');
  const service = userService('x');
  for (const path of paths.slice(0, 50)) {
    const spec = specWith(path);
    await service.install(spec);
    const strings = [...readFileSync(service.file, 'utf8').matchAll(/<string>((?:[^<&\r]|&#\d+;)*)<\/string>/g)];
    const values = strings.map(([, text = '']) => text.replace(/&#(\d+);/g, (_, code) => String.fromCharCode(+code)));
    t.strictSame([...values.slice(1, 5), installedFor(service)], [path, path, path, path, spec.state.root]);
  }
});

void t.test('a merged kubeconfig has every path unchanged, also for a reader of YAML 1.1', async (t) => {
  const file = `${createDirectory(t)}/config`;
  await editKubeconfig(file, (document) => {
    for (const [index, path] of paths.entries()) setEntry(document, 'user', `u${index}`, { 'client-key': path });
  });
  const text = readFileSync(file, 'utf8');
  t.notMatch(text, /(?![\n\t])\p{Cc}|\u2028/u, 'kubectl refuses these characters, or takes them for line breaks');
  const { value } = parseYaml(text, { scalars: coreScalars, fail: (reason) => new Error(reason) });
  const { users } = value as { users: { user: Record<string, string> }[] };
  t.strictSame(
    users.map(({ user }) => user['client-key']),
    paths,
  );
});

/** Sends awkward strings through the places where a user's text enters a script, a unit, a terminal or a data format. */
import { output } from './support/flotilla.ts';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import type { Deployment } from '@flotilla/api';
import { awkwardTexts as texts } from '@flotilla/base/test/support/awkward-texts';
import { etcdctlEnvironment } from '@flotilla/cluster';
import { unitArgument } from '@flotilla/linux';
import t from 'tap';
import { parse, parseAllDocuments } from 'yaml';
import { formatRows } from '../dist/terminal/row-format.js';
import { jsonText, printableLines, textTable } from '@flotilla/base';
import { serveApi } from './support/api.ts';
import { write } from './support/home.ts';

/** Matches what can control a terminal, or what YAML 1.1 takes for a line break. */
const unsafe = /(?![\n\t])\p{Cc}|\u2028/u;

void t.test('an argument in a systemd unit is one word that expands to the text', async (t) => {
  const expand = (word: string): unknown =>
    JSON.parse(word.replace(/([%$])(.)/gs, (_, a: string, b) => (a === b ? a : '?')));
  t.strictSame(texts.map(unitArgument).map(expand), texts);
  t.notMatch(texts.map(unitArgument).join(), /[\n\r]/);
});

void t.test('a table has one line for each row, and JSON survives the filter for terminals', async (t) => {
  const rows = texts.map((Name) => ({ Name }));
  for (const table of [
    textTable(texts.map((text) => ['x', text])),
    formatRows(rows.slice(1), 'table', ['Name']).join(),
  ])
    t.strictSame([table.split('\n').length, /(?!\n)\p{Cc}/u.test(table)], [texts.length, false]);
  t.strictSame(JSON.parse(printableLines(jsonText(texts, 2))), texts);
  t.notMatch(formatRows(rows, 'json', []).join(), unsafe);
});

void t.test('flotilla get prints every value unchanged, and nothing that controls a terminal', async (t) => {
  const { kubeconfig, put } = await serveApi(t);
  const data = Object.fromEntries(texts.map((text, i) => [`k${i}`, text]));
  const map = { kind: 'ConfigMap', metadata: { namespace: 'default', name: 'a' }, data };
  await put(map);
  const get = (format: string) => output(`get configmaps -o ${format} --kubeconfig ${kubeconfig}`);
  for (const format of ['json', 'yaml']) {
    const text = await get(format);
    t.notMatch(text, unsafe, format);
    const list = (format === 'json' ? JSON.parse(text) : parse(text, { version: '1.1' })) as { items: (typeof map)[] };
    t.strictSame(list.items[0]?.data, data, format);
  }
});

void t.test("the script of a Compose service's hooks passes every word on unchanged", async (t) => {
  const command = ['printf', '%s\\0', ...texts.map((text) => text.replaceAll('$', '$$$$'))];
  write('compose.yaml', jsonText({ services: { web: { image: 'web', post_start: [{ command, working_dir: '/' }] } } }));
  t.notMatch(await output('compose convert -o manifests.yaml'), /error/i);
  const manifests = readFileSync('manifests.yaml', 'utf8');
  t.notMatch(manifests, unsafe);
  const objects = parseAllDocuments(manifests, { version: '1.1' }).map((one) => one.toJS() as Partial<Deployment>);
  const [container] = objects.flatMap(({ spec }) => spec?.template?.spec.containers ?? []);
  const [shell = '', ...args] = container?.lifecycle?.postStart?.exec?.command ?? [];
  t.strictSame(execFileSync(shell, args, { encoding: 'utf8' }).split('\0').slice(0, -1), texts);
});

void t.test('a shell that loads etcdctl.env gets every path unchanged', async (t) => {
  const load = (key: string) =>
    `${etcdctlEnvironment([], { authority: 'a', certificate: 'c', key })}printf '%s\\0' "$ETCDCTL_KEY"\n`;
  const printed = execFileSync('sh', { input: texts.map(load).join(''), encoding: 'utf8' });
  t.strictSame(printed.split('\0').slice(0, -1), texts);
});

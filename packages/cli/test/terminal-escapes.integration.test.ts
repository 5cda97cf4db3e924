/**
 * Tests that terminal escape sequences in text from the cluster are removed. A pod's author controls the text of its
 * Events and its status, and that text is shown on an administrator's terminal.
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';

const command = fileURLToPath(new URL('../bin/flotilla.js', import.meta.url));
const hostile = 'before\x1b[2J\x9b2J\r\x07after';
const harmless = 'before  after';

const pod = {
  metadata: { name: 'web', namespace: 'default', uid: '1' },
  spec: { nodeName: 'node', containers: [{ name: 'main', image: 'web' }] },
};

function answerTo(path: string): readonly [code: number, body: object] {
  if (path.endsWith('/pods/web')) return [200, pod];
  if (path.endsWith('/pods/refused'))
    return [403, { kind: 'Status', status: 'Failure', code: 403, reason: 'Forbidden', message: hostile }];
  return [
    200,
    {
      metadata: {},
      items: path.endsWith('/events') ? [{ metadata: { name: 'event' }, reason: 'Failed', message: hostile }] : [],
    },
  ];
}

void t.test('flotilla removes escape sequences from Events and API errors before it prints them', async (t) => {
  const server = createServer(({ url = '' }, response) => {
    const [code, body] = answerTo(url.split('?')[0] ?? '');
    response.writeHead(code, { 'content-type': 'application/json' }).end(JSON.stringify(body));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const home = mkdtempSync(join(tmpdir(), 'flotilla-escapes-'));
  t.teardown(() => {
    server.close();
    rmSync(home, { recursive: true });
  });
  const kubeconfig = {
    'current-context': 'test',
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
    clusters: [{ name: 'test', cluster: { server: `http://127.0.0.1:${(server.address() as AddressInfo).port}` } }],
    users: [{ name: 'test', user: {} }],
  };
  writeFileSync(join(home, 'kubeconfig'), JSON.stringify(kubeconfig));
  const why = (name: string) =>
    new Promise<string>((resolve) => {
      const args = [command, 'why', name, `--kubeconfig=${join(home, 'kubeconfig')}`];
      execFile(process.execPath, args, { env: { HOME: home } }, (_, stdout, stderr) => resolve(stdout + stderr));
    });
  t.match(await why('web'), `  Failed: ${harmless}\n`);
  t.equal(await why('refused'), `flotilla: ${harmless}\n`);
});

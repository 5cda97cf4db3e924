/** Runs the commands and programs from docs/guides/grpc-clients.md against the default cluster of `flotilla up`. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { programPath, skipWithout } from '../support/programs.ts';
import { type Output, runCommand, startCluster } from '../support/cluster.ts';
import { kubectlOutput } from '../support/objects.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
const guide = readFileSync(join(root, 'docs/guides/grpc-clients.md'), 'utf8');
const blocks = [...guide.matchAll(/^```\w+\n([^]*?)^```$/gm)].map(([, text = '']) => text);
const blockWith = (text: string): string => blocks.find((block) => block.includes(text)) ?? `no block has ${text}`;

const cluster = await startCluster(t, { isDefault: true });
const exports = (await cluster.flotilla('endpoints')).stdout;
const directory = mkdtempSync(join(tmpdir(), 'flotilla-grpc-'));
t.teardown(() => rmSync(directory, { recursive: true }));
mkdirSync(join(directory, 'node_modules'));
symlinkSync(join(root, 'node_modules/@grpc'), join(directory, 'node_modules/@grpc'));
writeFileSync(join(directory, 'endpoints.sh'), exports);

function shell(script: string): Promise<Output> {
  const PATH = `${programPath('grpcurl')}/bin:${process.env['PATH']}`;
  const env = { PATH, PYTHONPATH: programPath('python-grpc') };
  return runCommand('bash', ['--norc', '-ec', `. ./endpoints.sh\n${script}`], { cwd: directory, env });
}

await shell(blockWith('npm install').split('\n')[0] ?? '');

await t.test(
  '`flotilla endpoints -o json` prints the same values as the shell variables from `flotilla endpoints`',
  async (t) => {
    const { protoDir, api, store } = JSON.parse((await cluster.flotilla('endpoints', '-o', 'json')).stdout) as {
      readonly protoDir: string;
    } & Record<'api' | 'store', Record<string, unknown>>;
    const values = [...exports.matchAll(/^export \w+='(.*)'$/gm)].map(([, value = '']) => value);
    const inJson = [protoDir, ...Object.values(api), ...Object.values(store)].map(String);
    t.same(inJson.toSorted(), values.toSorted());
    t.equal(values.length, 12);
  },
);

await t.test(
  'the @grpc/grpc-js program from the gRPC clients guide prints the output that the guide shows',
  async (t) => {
    const { code, stdout } = await shell('node client.mjs');
    t.same({ code, stdout }, { code: 0, stdout: blockWith('key: PUT') });
  },
);

await t.test(
  'the Python grpcio program from the gRPC clients guide prints the output that the guide shows',
  { skip: skipWithout('python-grpc') },
  async (t) => {
    const output = await shell('python3 client.py');
    t.match(output, { code: 0, stdout: blockWith('key: PUT') });
  },
);

await t.test(
  'grpcurl works against the API server and the store as the gRPC clients guide describes',
  { skip: skipWithout('grpcurl') },
  async (t) => {
    const commands = blockWith('api() {');
    const [functions] = commands.split('\n\n');

    await t.test('grpcurl lists, describes and calls the services of the API server and of the store', async (t) => {
      const { code, stdout, stderr } = await shell(commands);
      t.same({ code, stderr }, { code: 0, stderr: '' });
      const leader = Buffer.from('scheduler-1').toString('base64');
      for (const text of [
        'flotilla.v1.Election\n',
        'string label_selector = 4;',
        '"items": [',
        leader,
        'etcdserverpb.Watch\n',
        'aGVsbG8=',
      ])
        t.match(stdout, text);
    });

    await t.test('grpcurl gets the same declarations from server reflection as from the .proto files', async (t) => {
      const files = ['flotilla/resources', 'etcd/v3lock', 'grpc/health', 'grpc/reflection_v1alpha'];
      const { stdout, stderr } = await shell(`${functions}
      api -protoset-out api.pb "$FLOTILLA_API_ENDPOINT" describe >/dev/null
      store -protoset-out store.pb "$FLOTILLA_STORE_ENDPOINT" describe >/dev/null
      grpcurl -import-path "$FLOTILLA_PROTO_DIR" ${files.map((file) => `-proto ${file}.proto`).join(' ')} -protoset-out files.pb describe >/dev/null
      grpcurl -protoset api.pb -protoset store.pb -proto-out-dir reflected list >/dev/null
      grpcurl -protoset files.pb -proto-out-dir parsed list >/dev/null
      declarations() { (cd $1; cat */*.proto | sed 's|//.*||' | tr -d ' \\n' | tr ';{}' '\\n\\n\\n' | sort); }
      diff <(declarations reflected) <(declarations parsed) && ls reflected/*/*.proto | wc -l`);
      t.same({ stdout, stderr }, { stdout: '9\n', stderr: '' });
    });

    await t.test('the API server and the store serve both v1 and v1alpha of the gRPC reflection service', async (t) => {
      for (const version of ['v1', 'v1alpha']) {
        const method = `grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
        const { stdout } = await shell(`${functions}
        api -d '{"list_services": ""}' "$FLOTILLA_API_ENDPOINT" ${method}
        store -d '{"list_services": ""} {"file_containing_symbol": "flotilla.v1.Fence"}' "$FLOTILLA_STORE_ENDPOINT" ${method}`);
        t.match(stdout, /flotilla.v1.Resources[^]*etcdserverpb.KV[^]*unknown symbol: flotilla.v1.Fence/);
      }
    });

    await t.test(
      'the API server and the store reject gRPC reflection requests without valid credentials',
      async (t) => {
        const listApi = (flags: string) =>
          shell(`grpcurl -cacert "$FLOTILLA_API_CACERT" ${flags} "$FLOTILLA_API_ENDPOINT" list`);
        t.match((await listApi('')).stderr, /Unauthenticated|PermissionDenied/);
        t.match((await listApi('-H "authorization: Bearer wrong"')).stderr, 'Unauthenticated');
        const token = (await kubectlOutput(cluster, 'create', 'token', 'default')).trim();
        t.match((await listApi(`-H "authorization: Bearer ${token}"`)).stdout, 'flotilla.v1.Resources');
        const withoutCertificate =
          'grpcurl -connect-timeout 3 -cacert "$FLOTILLA_STORE_CACERT" "$FLOTILLA_STORE_ENDPOINT" list';
        t.match(await shell(withoutCertificate), { code: 1, stdout: /^$/ });
      },
    );
  },
);

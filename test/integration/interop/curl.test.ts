/**
 * Tests the store's JSON gateway with the real curl, using the flags from etcd's documentation. The tests run against
 * every server implementation of the etcd conformance suite.
 */
import t from 'tap';
import { runCommand } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';
import { type Setting, conformance } from '../../conformance/etcd/support/rules.ts';

const base64 = (value: string | Uint8Array): string => Buffer.from(value).toString('base64');

/**
 * Posts a JSON body to the gateway with curl.
 * @returns the status code and the body of the response
 */
async function curl({ client }: Setting, path: string, body: string, ...flags: string[]): Promise<[string, string]> {
  const url = `http://${client.target}/v3/${path}`;
  const args = ['-sS', '-L', url, '-X', 'POST', '-d', '@-', '-w', '\n%{http_code}', ...flags];
  const { stdout } = await runCommand('curl', args, { input: body });
  const cut = stdout.lastIndexOf('\n');
  return [stdout.slice(cut + 1), stdout.slice(0, cut)];
}

const missing = missingTools('curl');
if (missing !== false) {
  t.plan(0, missing);
} else {
  conformance('curl', ({ rule }) => {
    for (const flags of [[], ['--http2']]) {
      rule(`curl puts and reads a large value through the JSON gateway ${flags.join()}`, async (setting) => {
        const { t, key } = setting;
        // The value is large enough that the body does not arrive in the same packet as the request headers.
        const value = base64('v'.repeat(200_000));
        const body = JSON.stringify({ key: base64(key('a')), value });
        t.match(await curl(setting, 'kv/put', body, ...flags), ['200', /"revision"/]);
        const [status, answer] = await curl(setting, 'kv/range', JSON.stringify({ key: base64(key('a')) }), ...flags);
        t.equal(status, '200');
        t.match(JSON.parse(answer), { kvs: [{ value }], count: '1' });
      });
    }

    rule('the JSON gateway keeps a connection usable after curl offers an upgrade to HTTP/2', async (setting) => {
      const { t, client } = setting;
      const url = `http://${client.target}/v3/maintenance/status`;
      const { stdout } = await runCommand('curl', [
        '-sS',
        '--http2',
        '-d',
        '{}',
        '-w',
        '\n%{num_connects}\n',
        url,
        url,
      ]);
      t.same(stdout.match(/^\d$/gm), ['1', '0']);
    });

    rule('the JSON gateway accepts 64-bit lease IDs as JSON numbers without losing precision', async (setting) => {
      const { t, key } = setting;
      const id = '9007199254740993';
      t.match(await curl(setting, 'lease/grant', `{"TTL": 600, "ID": ${id}}`), ['200', new RegExp(`"ID":"${id}"`)]);
      const put = `{"key": "${base64(key('"\\"1234567890123456789'))}", "value": "MTIzNDU2Nzg5MDEyMzQ1Njc4OQ==", "lease": ${id}}`;
      t.match(await curl(setting, 'kv/put', put), ['200', /revision/]);
      const asked = await curl(setting, 'lease/timetolive', `{"ID":${id},"keys":true}`);
      t.match(asked, ['200', new RegExp(`"ID":"${id}".*"grantedTTL":"600".*"keys":\\["`)]);
      for (const wrong of ['9223372036854775808', '1.5', `"${id}x"`]) {
        t.match(
          await curl(setting, 'lease/timetolive', `{"ID": ${wrong}}`),
          ['400', /invalid|cannot|unmarshal|range/i],
          wrong,
        );
      }
    });
  });
}

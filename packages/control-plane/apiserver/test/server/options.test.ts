/** Tests the parsing and validation of the API server's command-line flags. */
import { errorMessageOf, parseOptions } from '@flotilla/base';
import { apiServerOptionTable, apiServerOptions } from '@flotilla/apiserver';
import t from 'tap';

const parse = (...argv: string[]) => parseOptions(apiServerOptionTable, { argv, env: {} });

t.test("the API server parses flags with the same names as kube-apiserver's", async (t) => {
  const flags = parse(
    '--etcd-servers=http://a:1,http://b:2',
    '--secure-port=0',
    '--service-cluster-ip-range',
    '127.1.0.0/24',
  );
  t.match(flags, { 'etcd-servers': ['http://a:1', 'http://b:2'], 'secure-port': 0, 'request-timeout': 60 });
});

t.test('apiServerOptions reports all missing flags and unreadable files in one error', async (t) => {
  const flags = parse('--client-ca-file=/nowhere/ca.crt', '--token-auth-file=/nowhere/tokens');
  const problems = await apiServerOptions(flags).catch(errorMessageOf);
  for (const flag of [
    '--client-ca-file: ',
    '--tls-cert-file is required',
    '--tls-private-key-file is required',
    '--token-auth-file: ',
  ]) {
    t.match(problems, flag);
  }
});

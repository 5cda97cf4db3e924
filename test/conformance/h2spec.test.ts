/** Runs h2spec, the conformance suite for HTTP/2 and HPACK, against Flotilla's HTTP/2 server. */
import { finished } from 'node:stream/promises';
import { Readable } from 'node:stream';
import type { RpcServerOptions } from '@flotilla/wire';
import { serve } from '@flotilla/wire/test/support/rpc-fixture';
import t from 'tap';
import { runCommand } from '../support/cluster.ts';
import { programPath, skipWithout } from '../support/programs.ts';

/**
 * Handles h2spec's requests, which are plain HTTP and which h2spec often resets. h2spec needs a response body of at
 * least 5 bytes.
 */
const onRequest: RpcServerOptions['onRequest'] = (request, response) => {
  finished(Readable.from(request).resume()).then(
    () => {
      response.writeHead(200, {});
      response.end('hello, h2spec');
    },
    () => response.destroy(),
  );
};

t.test("Flotilla's HTTP/2 server passes all h2spec tests", { skip: skipWithout('h2spec') }, async (t) => {
  const { port, bugs } = await serve(t, 'flotilla', {}, { maxConcurrentStreams: 100, onRequest });
  const flags = ['--host=127.0.0.1', `--port=${port}`, '--timeout=30', '--strict'];
  const { stdout, stderr } = await runCommand(programPath('h2spec'), flags);
  t.match(stdout, /^146 tests, 146 passed, 0 skipped, 0 failed$/m, stderr);
  t.strictSame(bugs, []);
});

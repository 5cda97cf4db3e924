/** Runs the tests of the tunnel with the kernel's WireGuard, in a virtual machine, because CI's kernel has none. */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { skipWithout } from '../../support/programs.ts';
import { compiledPath } from '../../support/runner/suites.ts';
import { missingTools } from '../../support/tools.ts';
import { bootGuest, guestsUnsupported, shellWords } from './guest.ts';

const skip =
  fullSizeOnly.skip ||
  guestsUnsupported() ||
  missingTools('wg', 'wireguard-go', 'tcpdump') ||
  skipWithout('debian-qemu') ||
  skipWithout('debian-kernel-amd64');

await t.test("the tunnel works with the kernel's WireGuard", { skip }, async (t) => {
  const guest = await bootGuest(t, 'amd64');
  const file = compiledPath('packages/node/network/test/tunnel/tunnel.integration.test.ts');
  // The program stays installed, but can't stand in for the kernel.
  const output = await guest.run(`/guest/modprobe wireguard
    mount --bind /bin/false "$(command -v wireguard-go)"
    TAP_TIMEOUT=0 ${shellWords([guest.node, file])}`);
  t.notMatch(output, /not ok|# SKIP/);
  t.match(output, /^ok 5 /m);
});

/** Tests the groups of a command that runs in a container as another user. */
import t from 'tap';
import type { ContainerConfig } from '@flotilla/cri';
import { withExecUser } from '../../dist/sandbox/container/exec-user.js';

t.test("another user gets its groups from the image, unless the pod's policy is Strict", async (t) => {
  const accounts = { passwd: 'root:x:0:0::/:\nann:x:5:5::/:\n', group: 'staff:x:50:ann\n' };
  const groupsWith = (security: object) => {
    const linux = { security_context: { supplemental_groups: [7], ...security } };
    const config = { envs: [], linux } as unknown as ContainerConfig;
    return withExecUser(config, 'ann', { accounts, hasOtherUsers: true }).linux?.security_context?.supplemental_groups;
  };
  t.strictSame(groupsWith({}), [50, 7]);
  t.strictSame(groupsWith({ supplemental_groups_policy: 'Strict' }), [7]);
});

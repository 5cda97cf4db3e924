/**
 * Tests the detection of login sessions from cgroup paths. test/e2e/lifecycle/ssh-login.long.test.ts tests against a
 * real systemd.
 */
import t from 'tap';
import { findCgroupPlace } from '../dist/user/login-session.js';

void t.test(
  "findCgroupPlace classifies a cgroup as the user's login session, one of the user's systemd units, or neither",
  async (t) => {
    const slice = '/user.slice/user-1000.slice';
    const cases = {
      [`0::${slice}/session-4.scope`]: 'session',
      [`4:memory:/user.slice\n1:name=systemd:${slice}/session-c2.scope\n`]: 'session',
      [`0::${slice}/user@1000.service/app.slice/vte-spawn-1.scope`]: 'user-manager',
      '0::/user.slice/user-0.slice/session-4.scope': 'elsewhere',
      '0::/system.slice/runner.service': 'elsewhere',
      '0::/': 'elsewhere',
    };
    for (const [cgroups, place] of Object.entries(cases)) t.equal(findCgroupPlace(cgroups, 1000), place, cgroups);
  },
);

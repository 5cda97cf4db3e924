/** Tests the dashboard's Machines page on a cluster of `flotilla init` and `flotilla join`, in Chromium. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { chromium } from 'playwright-core';
import t from 'tap';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { missingTools } from '../../support/tools.ts';
import { linkIn, shows } from '../workloads/dashboard/browser.ts';
import { printedJoinString, startMachine } from './machines.ts';

void t.test(
  "the Machines page shows each machine's role, certificates and last snapshot",
  { skip: hostsMissing() || missingTools('chromium') },
  async (t) => {
    const hosts = await openHosts(t);
    const [a, w] = await Promise.all([hosts.add('a'), hosts.add('w')]);
    const server = startMachine(a, 'init');
    await startMachine(w, 'join', await printedJoinString(server)).ready();
    await a.sh('flotilla snapshot save');
    const proxy = a.start(['flotilla', 'dashboard']);
    const link = await linkIn(() => proxy.stdout());

    // The link works only on the server, so the browser runs in its network.
    const executablePath = join(hosts.directory, 'chromium');
    const script = `#!/bin/sh\nexec nsenter --net=/proc/${proxy.pid()}/ns/net chromium "$@"\n`;
    writeFileSync(executablePath, script, { mode: 0o755 });
    const browser = await chromium.launch({ executablePath, args: ['--disable-gpu'] });
    t.teardown(() => browser.close());
    const page = await browser.newPage();
    page.setDefaultTimeout(120_000);
    await page.goto(`${link}#/machines`);

    const rows = page.locator('section[aria-label="Machines"] tbody tr');
    await shows(t, rows, new RegExp(`^aReady${a.address}.*server\\d{4}-\\d\\d-\\d\\d\\d+[sm]$`));
    await shows(t, rows, new RegExp(`^wReady${w.address}.*worker\\d{4}-\\d\\d-\\d\\d$`));
    await shows(t, page.locator('section[aria-label="Store"] tbody tr'), /^a.*leader/);
    await shows(t, page.locator('section[aria-label="Last backup"]'), 'None');
    await w.powerOff();
    await shows(t, rows, /^wNot ready/);
  },
);

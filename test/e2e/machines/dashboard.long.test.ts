/** Tests the dashboard on a cluster of `flotilla init` and `flotilla join`, in Chromium. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { chromium } from 'playwright-core';
import t from 'tap';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { missingTools } from '../../support/tools.ts';
import { linkIn, shows } from '../workloads/dashboard/browser.ts';
import { printedJoinString, startMachine } from './machines.ts';

/** The pod makes the scheduler choose the claim's node, although its image does not exist. */
const claimOnWorker = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Mi } } }
---
apiVersion: v1
kind: Pod
metadata: { name: user }
spec:
  nodeSelector: { kubernetes.io/hostname: w }
  volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
  containers: [{ name: main, image: none, imagePullPolicy: Never, volumeMounts: [{ name: data, mountPath: /data }] }]`;

void t.test(
  "the dashboard shows each machine's role, certificates and last snapshot, and a claim's node",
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
    await a.sh(`flotilla apply -f - <<'END'\n${claimOnWorker}\nEND`);
    await page.goto(`${link}#/PersistentVolumeClaim/default/data`);
    await shows(t, page.locator('section[aria-label="Storage"] tbody tr'), /^w(present|unused)/);
    await page.goto(`${link}#/machines`);
    await w.powerOff();
    await shows(t, rows, /^wNot ready/);
  },
);

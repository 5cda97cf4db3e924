/**
 * Opens a cluster's dashboard in Chromium, and provides the functions that the dashboard tests use to drive it. If the
 * environment variable PICTURES names a directory, `fitsScreens` saves a screenshot of each page there.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { fullSizeOnlyUnless } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { type Locator, type Page, chromium } from 'playwright-core';
import type { Test } from 'tap';
import { type Cluster, flotillaCommand, runCommand } from '../../../support/cluster.ts';

export interface Dashboard {
  readonly cluster: Cluster;
  readonly link: string;
  readonly page: Page;
  readonly dialog: Locator;
  /** The uncaught errors and Content Security Policy violations that the page has reported so far. */
  readonly crashes: readonly string[];
  /**
   * Runs kubectl with `words` split at spaces, and returns its trimmed output.
   * @throws Error if kubectl fails
   */
  kubectl(words: string, input?: string): Promise<string>;
  region(name: string): Locator;
  rows(region: string): Locator;
  open(route: string): Promise<unknown>;
  follow(link: string | RegExp): Promise<void>;
  press(button: string): Promise<void>;
  /** Confirms the open dialog, and waits until its action has succeeded. */
  confirm(): Promise<void>;
}

/**
 * Starts a `flotilla` command that runs until the test ends. Returns a function that returns the command's output so
 * far.
 */
export function startCommand(t: Test, ...args: string[]): () => string {
  const child = spawn(process.execPath, [flotillaCommand, ...args], { stdio: ['ignore', 'pipe', 'ignore'] });
  const ended = once(child, 'exit');
  let printed = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => (printed += text));
  t.teardown(async () => {
    child.kill('SIGINT');
    await ended;
  });
  return () => printed;
}

export async function linkIn(printed: () => string): Promise<string> {
  const link = (): string => /http:\S+\/dashboard\/\S*/.exec(printed())?.[0] ?? '';
  await until('the link is printed', () => link() !== '');
  return link();
}

export async function openDashboard(t: Test, cluster: Cluster): Promise<Dashboard> {
  const link = await linkIn(cluster.printed);
  const browser = await chromium.launch({
    executablePath: execFileSync('which', ['chromium']).toString().trim(),
    args: ['--disable-gpu'],
  });
  t.teardown(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  const crashes: string[] = [];
  page.on('pageerror', ({ message }) => crashes.push(message));
  page.on('console', (line) => line.text().includes('Content Security Policy') && crashes.push(line.text()));
  const region = (name: string): Locator => page.locator(`section[aria-label="${name}"]`);
  const dialog = page.locator('dialog');
  return {
    cluster,
    link,
    page,
    dialog,
    crashes,
    region,
    rows: (name) => region(name).locator('tbody tr'),
    open: (route) => page.goto(`${link}#/${route}`),
    follow: (name) => page.getByRole('link', { name, exact: true }).first().press('Enter'),
    press: (name) => page.getByRole('button', { name, exact: true, disabled: false }).last().press('Enter'),
    async confirm() {
      await dialog.locator('button.primary').press('Enter');
      await dialog.waitFor({ state: 'detached' });
    },
    async kubectl(words, input = '') {
      const env = { ...process.env, HOME: cluster.directory, KUBECONFIG: cluster.kubeconfig };
      const { code, stdout, stderr } = await runCommand('kubectl', words.split(' '), { env, input });
      if (code !== 0) throw new Error(`kubectl ${words}: ${stderr}`);
      return stdout.trim();
    },
  };
}

export async function shows(t: Test, place: Locator, text: string | RegExp): Promise<void> {
  await t.resolves(place.filter({ hasText: text }).first().waitFor(), `it shows ${String(text)}`);
}

/**
 * Checks that the current page does not scroll horizontally at the width of a phone or of a laptop. Resizing is slow,
 * so the small suite checks only the overview page.
 */
export async function fitsScreens(t: Test, page: Page, name: string): Promise<void> {
  const directory = process.env['PICTURES'];
  await t.test(
    'the dashboard page fits the width of a phone and of a laptop',
    fullSizeOnlyUnless(name === 'overview' || directory !== undefined),
    async (t) => {
      for (const width of [390, 1280]) {
        await page.setViewportSize({ width, height: 800 });
        t.equal(await page.evaluate('document.documentElement.scrollWidth'), width, `${name} fits ${width} pixels`);
        if (directory) await page.screenshot({ path: join(directory, `${name}-${width}.png`) });
      }
    },
  );
}

/** The pod network turns on IP forwarding. A machine that was no router before must not stay one after `leave`. */
import { existsSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readJson, writeJson } from '@flotilla/linux';

/** A reboot removes this file, and resets the sysctls too. */
const noteFile = '/run/flotilla-forwarding.json';
const sysctls = '/proc/sys/net/ipv4';

interface BeforeForwarding {
  readonly links: readonly string[];
  /** The kernel overwrites this sysctl whenever forwarding changes. */
  readonly acceptsRedirects: boolean;
}

const isNote = (value: unknown): value is BeforeForwarding =>
  Array.isArray((value as Partial<BeforeForwarding> | null)?.links);
const isOn = (name: string): boolean => readFileSync(join(sysctls, name), 'utf8').trim() !== '0';
const listLinks = (): readonly string[] => readdirSync(join(sysctls, 'conf'));

/** Call it before the node starts. */
export function noteForwarding(): void {
  if (isOn('ip_forward') || existsSync(noteFile)) return;
  const before: BeforeForwarding = { links: listLinks(), acceptsRedirects: isOn('conf/all/accept_redirects') };
  writeJson(noteFile, before);
}

/**
 * Turns forwarding off if Flotilla has turned it on, unless something else may need it by now. Call it after the pods' links are gone.
 * @returns a sentence for the user if forwarding stays on for that reason
 */
export function restoreForwarding(): string | undefined {
  const before = readJson(noteFile, isNote);
  if (!before) return undefined;
  // Docker or a VPN finds forwarding on, and relies on it without a trace. Pods' links may still be disappearing.
  const newLinks = listLinks().filter(
    (link) => !before.links.includes(link) && !/^(pod[0-9a-f]{8}|veth.*)$/.test(link),
  );
  const staysOn = newLinks.length > 0 || isForwardingConfigured();
  if (!staysOn && isOn('ip_forward')) {
    writeFileSync(join(sysctls, 'ip_forward'), '0');
    // A firewall that was enabled meanwhile has turned off the default too.
    const acceptsRedirects = before.acceptsRedirects && isOn('conf/default/accept_redirects');
    writeFileSync(join(sysctls, 'conf/all/accept_redirects'), acceptsRedirects ? '1' : '0');
  }
  rmSync(noteFile);
  return newLinks.length === 0
    ? undefined
    : `IP forwarding stays on, because ${newLinks.join(', ')} may need it: \`sysctl -w net.ipv4.ip_forward=0\` turns it off`;
}

function isForwardingConfigured(): boolean {
  const folder = '/etc/sysctl.d';
  const parts = existsSync(folder) ? readdirSync(folder).map((name) => join(folder, name)) : [];
  return ['/etc/sysctl.conf', '/etc/ufw/sysctl.conf', ...parts].some(
    (file) =>
      existsSync(file) && /^\s*net.ipv4.(ip_forward|conf.all.forwarding)\s*=\s*1/m.test(readFileSync(file, 'utf8')),
  );
}

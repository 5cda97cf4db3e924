/**
 * The dashboard's routing. The current route is stored in the URL fragment, so that links and the back button work. For
 * example, `#/pods?namespace=shop` is a page, `#/Secret` is the list of a kind, and `#/Pod/shop/web-1/logs` is a tab of
 * an object.
 */
import { useEffect, useState } from 'preact/hooks';
import type { Reference } from './kinds.ts';

export type Place = { readonly page: string } | { readonly object: Reference; readonly tab: string };

export interface Route {
  readonly place: Place;
  /** The namespace that lists are filtered by, or undefined for all namespaces. */
  readonly namespace: string | undefined;
}

/**
 * Decodes a URL path segment. Unlike `decodeURIComponent`, it does not throw on a malformed escape in a mistyped URL.
 */
const decoded = (segment: string): string => new URLSearchParams(`s=${segment}`).get('s') ?? '';

function currentRoute(): Route {
  const [path = '', query] = location.hash.split('?');
  const [, first, namespace, name, tab = 'summary'] = path.split('/').map(decoded);
  const place = first && name ? { object: { kind: first, namespace, name }, tab } : { page: first || 'overview' };
  return { place, namespace: new URLSearchParams(query).get('namespace') || undefined };
}

/**
 * Returns the URL fragment that links to a page or an object.
 * @param namespace the namespace that lists are filtered by, or an empty string for all. Default: the currently
 *   selected namespace
 */
export function linkTo(place: Place, namespace = currentRoute().namespace): string {
  const segments =
    'page' in place ? [place.page] : [place.object.kind, place.object.namespace, place.object.name, place.tab];
  return `#/${segments.map((segment = '') => encodeURIComponent(segment)).join('/')}${namespace ? `?namespace=${encodeURIComponent(namespace)}` : ''}`;
}

export function useRoute(): Route {
  const [route, setRoute] = useState(currentRoute);
  useEffect(() => {
    const follow = (): void => setRoute(currentRoute());
    follow();
    addEventListener('hashchange', follow);
    return () => removeEventListener('hashchange', follow);
  }, []);
  return route;
}

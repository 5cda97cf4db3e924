/**
 * The current route. It is kept in the URL fragment, so links and the back button work: `#/pods?namespace=shop` is a
 * page, `#/Secret` the list of a kind, `#/Pod/shop/web-1/logs` a tab of an object.
 */
import { useEffect, useState } from 'preact/hooks';
import type { Reference } from './kinds.ts';

export type Place = { readonly page: string } | { readonly object: Reference; readonly tab: string };

export interface Route {
  readonly place: Place;
  /** The namespace that lists show; undefined: all. */
  readonly namespace: string | undefined;
}

/** Unlike `decodeURIComponent`, it accepts a mistyped address. */
const decoded = (segment: string): string => new URLSearchParams(`s=${segment}`).get('s') ?? '';

function currentRoute(): Route {
  const [path = '', query] = location.hash.split('?');
  const [, first, namespace, name, tab = 'summary'] = path.split('/').map(decoded);
  const place = first && name ? { object: { kind: first, namespace, name }, tab } : { page: first || 'overview' };
  return { place, namespace: new URLSearchParams(query).get('namespace') || undefined };
}

/** @param namespace the namespace for lists, empty for all. Default: the one that is chosen now. */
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

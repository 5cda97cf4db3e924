/** How many seats a request is worth, if it is more work than others. */
const most = 10;

/** As in Kubernetes, a list takes one seat for this many objects that it must scan. */
const objectsPerSeat = 100;
const creationsPerSeat = 20;

/** @param limit the page's; 0: none. */
export function listWidth(objects: number, limit: number): number {
  return seatsFor(limit > 0 ? Math.min(limit, objects) : objects, objectsPerSeat);
}

export function creationsWidth(creations: number): number {
  return seatsFor(creations, creationsPerSeat);
}

function seatsFor(objects: number, perSeat: number): number {
  return Math.min(most, Math.max(1, Math.ceil(objects / perSeat)));
}

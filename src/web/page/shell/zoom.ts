/**
 * Infers the browser's zoom, which no API reports. To CSS, zooming in looks the same as a smaller
 * window on a sharper screen.
 */

/** The properties of `window` that have these names, at one moment. */
export interface WindowSize {
  readonly innerWidth: number;
  readonly innerHeight: number;
  readonly outerWidth: number;
  readonly outerHeight: number;
  readonly devicePixelRatio: number;
}

/** The relative error that rounding and the window's border cause. A step of the zoom is larger. */
const TOLERANCE = 0.02;

/** The step in which operating systems scale a screen: 100%, 125%, 150% and so on. */
const SCREEN_SCALE_STEP = 0.25;

/**
 * Returns the zoom with which the page has opened, or 1 if the window does not reveal it. In
 * Chromium, the zoom changes the inner size and the pixel ratio, but not the outer size.
 */
export function estimateZoom(size: WindowSize): number {
  const measuredScale = (size.devicePixelRatio * size.innerWidth) / size.outerWidth;
  const screenScale = Math.round(measuredScale / SCREEN_SCALE_STEP) * SCREEN_SCALE_STEP;
  const zoom = size.devicePixelRatio / screenScale;
  // A sidebar also makes the page narrower than the window, but does not make it lower.
  const fitsHeight = zoom * size.innerHeight <= size.outerHeight * (1 + TOLERANCE);
  return screenScale >= 1 && isNear(measuredScale, screenScale) && fitsHeight ? zoom : 1;
}

/** Returns the factor by which the user has zoomed in, or 1 if the window itself has changed. */
export function zoomBetween(before: WindowSize, after: WindowSize): number {
  const factor = before.innerWidth / after.innerWidth;
  if (isNear(factor, 1) || !isNear(factor, before.innerHeight / after.innerHeight)) return 1;
  const pixelFactor = after.devicePixelRatio / before.devicePixelRatio;
  if (isNear(factor, pixelFactor)) return pixelFactor;
  // The zoom of Safari leaves the pixel ratio as it is.
  return before.outerWidth === after.outerWidth ? factor : 1;
}

function isNear(a: number, b: number): boolean {
  return Math.abs(a / b - 1) < TOLERANCE;
}

/** JPEG photos, painted and encoded by the browser. */

/**
 * A landscape whose colours and hills depend on `seed`. `grain` (0 to 1) adds sensor noise, which decides the size:
 * 0.12 gives the 3 to 4 MB of a phone's photo at 4000 x 3000.
 *
 * @param {import('playwright-core').Page} page
 * @param {{ seed: number, width?: number, height?: number, grain?: number }} options
 * @returns {Promise<Buffer>}
 */
export async function photo(page, { seed, width = 640, height = 480, grain = 0 }) {
	const base64 = await page.evaluate(
		async ({ seed, width, height, grain }) => {
			const canvas = new OffscreenCanvas(width, height);
			const paint = canvas.getContext('2d', { willReadFrequently: true });
			const hue = (seed * 47) % 360;
			const sky = paint.createLinearGradient(0, 0, 0, height * 0.7);
			sky.addColorStop(0, `hsl(${hue} 55% 45%)`);
			sky.addColorStop(1, `hsl(${hue + 60} 85% 82%)`);
			paint.fillStyle = sky;
			paint.fillRect(0, 0, width, height);
			paint.fillStyle = '#fff6dc';
			paint.arc(width * (0.25 + (seed % 6) / 10), height * 0.32, height / 12, 0, 2 * Math.PI);
			paint.fill();
			for (let hill = 0; hill < 4; hill += 1) {
				paint.beginPath();
				paint.moveTo(0, height);
				for (let x = 0; x <= 1.001; x += 0.01) {
					const wave = Math.sin(x * (5 + hill) + seed * (hill + 1)) + Math.sin(x * 17 + seed) / 4;
					paint.lineTo(x * width, height * (0.55 + hill * 0.11 + wave * 0.05));
				}
				paint.lineTo(width, height);
				paint.fillStyle = `hsl(${hue + 20} 32% ${52 - hill * 12}%)`;
				paint.fill();
			}
			if (grain > 0) {
				const noise = new ImageData(128, 128);
				crypto.getRandomValues(noise.data);
				paint.globalAlpha = 2 * grain;
				paint.fillStyle = paint.createPattern(await createImageBitmap(noise), 'repeat');
				paint.fillRect(0, 0, width, height);
			}
			const reader = new FileReader();
			reader.readAsDataURL(await canvas.convertToBlob({ type: 'image/jpeg', quality: 0.9 }));
			await new Promise((resolve) => (reader.onload = resolve));
			return reader.result.split(',')[1];
		},
		{ seed, width, height, grain }
	);
	return Buffer.from(base64, 'base64');
}

/** Adds Exif data to a JPEG, with `time` as its DateTimeOriginal: `2019:07:14 18:30:00`. */
export function withTimeTaken(jpeg, time) {
	const segment = 'ffe1 0048 457869660000 4d4d002a00000008';
	const mainDirectory = '0001 8769 0004 00000001 0000001a 00000000';
	const exifDirectory = '0001 9003 0002 00000014 0000002c 00000000';
	const exif = Buffer.from((segment + mainDirectory + exifDirectory).replaceAll(' ', ''), 'hex');
	return Buffer.concat([jpeg.subarray(0, 2), exif, Buffer.from(`${time}\0`), jpeg.subarray(2)]);
}

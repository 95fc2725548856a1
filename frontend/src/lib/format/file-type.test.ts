import { expect, it } from 'vitest';
import { fileType } from './file-type';
import { splitEnd } from './names';

it.each([
	['Letter.DOCX', 'application/zip', 'Word document', 'document'],
	['letter', 'application/vnd.openxmlformats-officedocument.wordprocessingml.document', 'Word document', 'document'],
	['a.csv', 'application/vnd.ms-excel', 'Spreadsheet', 'sheet'],
	['a.heic', null, 'HEIC image', 'image'],
	['a.zip', 'application/octet-stream', 'ZIP archive', 'archive'],
	['a.kdbx', 'application/x-keepass2', 'KDBX file', 'file'],
	['v1.pdf/clip', 'video/mp4', 'Video', 'video'],
	['home/.profile', null, 'File', 'file']
])('%s of type %s is called %s', (name, contentType, label, icon) => {
	expect(fileType(name, contentType)).toEqual({ label, icon });
});

it('the end of a name starts neither within a letter nor within right-to-left text', () => {
	expect(splitEnd('a.txt')).toEqual(['a.txt', '']);
	expect(splitEnd('Tax return of 2026.xlsx')).toEqual(['Tax return of ', '2026.xlsx']);
	for (const start of ['At the old cafe\u0301', 'All of us 👨‍👩‍👧', 'تقرير الضرائب']) expect(splitEnd(`${start}.pdf`)).toEqual([start, '.pdf']);
});

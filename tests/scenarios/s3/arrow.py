"""pyarrow with only the endpoint and the key set: a partitioned Parquet data set, written and read back."""

import os

import pyarrow
from pyarrow import fs, parquet

endpoint = os.environ["S3_ENDPOINTS"].split()[0].replace("127.0.0.1", "localhost")
s3 = fs.S3FileSystem(endpoint_override=endpoint, allow_bucket_creation=True)
s3.create_dir("tables")
table = pyarrow.table({"number": range(100_000), "group": [number % 3 for number in range(100_000)]})
parquet.write_to_dataset(table, "tables/numbers", partition_cols=["group"], filesystem=s3)
read = parquet.read_table("tables/numbers", filesystem=s3, filters=[("group", "=", 1)])
assert sorted(read["number"].to_pylist()) == list(range(1, 100_000, 3))
s3.delete_dir("tables/numbers")
assert s3.get_file_info(fs.FileSelector("tables", recursive=True)) == []

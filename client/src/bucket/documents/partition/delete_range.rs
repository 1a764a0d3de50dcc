//! Deletes a range of the documents of one partition key.

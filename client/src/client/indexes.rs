//! Creates, lists and drops secondary indexes.

use std::time::Duration;

use super::{AdminRequest, Client, IndexCreation};
use crate::call::Route;
use crate::error::{Error, ErrorKind};
use crate::key_target::OperationFuture;
use wire::{
    BadFieldPath, BucketChange, Confirmation, IndexDefinition, IndexMember, IndexOrder,
    IndexedValue, Request, Response, ValueOrder,
};

/// An index to create. Await it to declare the index.
#[derive(Debug)]
#[must_use = "the index is not created until this is awaited"]
pub struct NewIndex {
    client: Client,
    bucket: String,
    field: String,
    name: Option<String>,
    order: Option<ValueOrder>,
    members: Vec<(String, ValueOrder)>,
    is_within_partition_key: bool,
    timeout: Option<Duration>,
    skips_misfits: bool,
}

impl Client {
    /// Declares an index of a register or a set in a bucket of maps. Dots separate the names of
    /// nested fields, as in `address.city`. A new index needs the right `manage`. Repeating the
    /// call is safe, and needs neither that right nor a majority of the nodes.
    /// Write `\.` for a dot within a name.
    ///
    /// The nodes index the existing documents in the background. Until they have finished, a find
    /// waits, and fails with the code `index_building` when its timeout ends.
    ///
    /// Before a new index, the client reads up to 10,000 documents, if it has the right `read`. The
    /// call fails with the code `misfit_values` if the index would [skip](NewIndex::skip_misfits)
    /// values.
    ///
    /// That sample needs a majority of each partition's owners, and can miss a rare value in a
    /// larger bucket. Emptying the bucket keeps its indexes. A backup holds only their definitions,
    /// and a restore builds them again. Entries do not count towards the bucket's size limit.
    pub fn create_index(&self, bucket: &str, field: &str) -> NewIndex {
        NewIndex {
            client: self.clone(),
            bucket: bucket.to_owned(),
            field: field.to_owned(),
            name: None,
            order: None,
            members: Vec::new(),
            is_within_partition_key: false,
            timeout: None,
            skips_misfits: false,
        }
    }

    /// Declares a copy of an existing index, as a restore does. Unlike
    /// [`create_index`](Self::create_index), this does not look at the documents.
    pub fn define_index(&self, bucket: &str, index: IndexDefinition) -> AdminRequest<Confirmation> {
        self.change_bucket(bucket, BucketChange::DefineIndex(index))
    }

    /// Drops an index, and keeps the documents. `field` is the [name](NewIndex::named) of the
    /// index. If there is no such index, the confirmation says that nothing [is
    /// new](Confirmation::is_new).
    pub fn drop_index(&self, bucket: &str, field: &str) -> AdminRequest<Confirmation> {
        let request =
            field
                .parse()
                .map_err(Error::of_field_path)
                .map(|field| Request::ChangeBucket {
                    name: bucket.to_owned(),
                    change: BucketChange::DropIndex(field),
                });
        AdminRequest::change(self, request)
    }

    /// Lists all indexes of a bucket. Any right on the bucket is enough.
    pub fn indexes(&self, bucket: &str) -> AdminRequest<Vec<IndexDefinition>> {
        let request = Request::IndexDefinitions {
            name: bucket.to_owned(),
            includes_within: true,
        };
        let finish = |response| match response {
            Response::IndexDefinitions(indexes) => Some(indexes),
            _ => None,
        };
        AdminRequest::new(self, request, Route::Any, finish)
    }
}

impl NewIndex {
    /// Compares the values as numbers, so that 9 comes before 10.
    pub fn numbers(self) -> Self {
        self.order(IndexOrder::Numbers)
    }

    /// Compares the values as numbers, also if they are JSON strings, as a `Whole<Decimal>` is.
    pub fn decimals(self) -> Self {
        self.ordered(ValueOrder::Decimals)
    }

    /// Compares the values as [instants](ValueOrder::Times).
    pub fn times(self) -> Self {
        self.ordered(ValueOrder::Times)
    }

    /// Sets how the values are compared. The default is [`IndexOrder::Text`], unless the
    /// [shape](super::NewBucket::documents) of the bucket says that the field holds numbers.
    pub fn order(self, order: IndexOrder) -> Self {
        self.ordered(order.into())
    }

    /// Sets the name by which finds choose the index, so that one field can have several indexes.
    /// The default is the path of the field.
    pub fn named(mut self, name: &str) -> Self {
        self.name = Some(name.to_owned());
        self
    }

    /// Adds a member of a [`Whole`](crate::field::Whole) struct to a compound index, which has up
    /// to four. A find gives values for the first members, and may give a range for the next one.
    ///
    /// The hits come in the order of the remaining members. An enum among those only groups the
    /// hits, and is refused in a descending find. A member that is missing or `None` sorts first,
    /// one that does not fit its order sorts last, and a range with a bound leaves both out. A
    /// document without the register is not in the index. To find by a later member alone, create
    /// another index with only that member.
    pub fn member(mut self, path: &str, order: ValueOrder) -> Self {
        self.members.push((path.to_owned(), order));
        self
    }

    /// Orders the documents of each partition key separately, so that a find [within
    /// one](crate::Within::find) can take a range or a prefix, and returns its hits in the order of
    /// their values. The index refuses finds without a partition key.
    pub fn within_partition_key(mut self) -> Self {
        self.is_within_partition_key = true;
        self
    }

    /// Creates the index although documents have values that do not fit its order, or that are
    /// neither registers nor sets. No find returns a document by such a value.
    pub fn skip_misfits(mut self) -> Self {
        self.skips_misfits = true;
        self
    }

    /// Sets how long each request may take, all attempts together.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    fn ordered(mut self, order: ValueOrder) -> Self {
        self.order = Some(order);
        self
    }

    fn definition(&self) -> Result<IndexDefinition, BadFieldPath> {
        let members = self.members.iter().map(|(path, order)| {
            let order = *order;
            path.parse().map(|path| IndexMember { path, order })
        });
        let value = match self.members.is_empty() {
            true => IndexedValue::Whole(self.order.unwrap_or(ValueOrder::Text)),
            false => IndexedValue::Members(members.collect::<Result<_, _>>()?),
        };
        let name = self.name.as_deref().map(str::parse).transpose()?;
        let mut index = IndexDefinition::new(name, self.field.parse()?, value);
        index.is_within_partition_key = self.is_within_partition_key;
        Ok(index)
    }
}

impl IntoFuture for NewIndex {
    type Output = Result<Confirmation, Error>;
    type IntoFuture = OperationFuture<Confirmation>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            if self.order.is_some() && !self.members.is_empty() {
                return Err(Error::local(ErrorKind::BadRequest, ORDER_OF_COMPOUND));
            }
            let mut index = self.definition().map_err(Error::of_field_path)?;
            if let (IndexedValue::Whole(order), None) = (&mut index.value, self.order) {
                let client = &self.client;
                *order = (client.default_order(&self.bucket, &index.name, &index.field)).await?;
            }
            let creation = IndexCreation {
                client: &self.client,
                bucket: &self.bucket,
                index,
                skips_misfits: self.skips_misfits,
                timeout: self.timeout,
            };
            Ok(creation.run().await?.0)
        })
    }
}

const ORDER_OF_COMPOUND: &str = "a compound index has no order of its own; no index was created: \
    give each member its order";

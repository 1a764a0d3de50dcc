//! Builder methods that several operations have in common.

/// Defines `r`, `scope` and `timeout` for operations that read many keys or pages. They set the
/// fields of the same names. Takes the field for the scope.
macro_rules! read_options {
    ($($scope:ident).+) => {
        /// Sets the regions in which each request needs its replicas.
        pub fn scope(mut self, scope: wire::Scope) -> Self {
            self.$($scope).+ = scope.into();
            self
        }

        /// Sets how many replicas must answer each request.
        pub fn r(mut self, r: u8) -> Self {
            self.r = Some(r);
            self
        }

        /// Sets how long each request may take, all attempts together.
        pub fn timeout(mut self, timeout: std::time::Duration) -> Self {
            self.timeout = Some(timeout);
            self
        }
    };
}

/// Defines the options of every write. Takes the field with the [`WriteOptions`] and the one with
/// the [`KeyTarget`](crate::key_target::KeyTarget).
///
/// [`WriteOptions`]: super::send::WriteOptions
macro_rules! quorum_and_ttl_options {
    ($($options:ident).+, $($target:ident).+) => {
        /// Sets a time to live of 1 ms to ten years. It starts when the coordinator accepts the
        /// write, and ends at the same time at all replicas.
        ///
        /// In a bucket with [`key_expiry`](crate::NewBucket::key_expiry), the whole key expires. In
        /// other buckets, only the written values, elements or items expire; counters, maps and the
        /// other kinds refuse a time to live there.
        pub fn ttl(mut self, ttl: std::time::Duration) -> Self {
            self.$($options).+.ttl = $crate::operations::Ttl::Set(ttl);
            self
        }

        /// Sets the time to live only if the key has none, as the first request of a rate limit's
        /// window does. Needs a bucket with [`key_expiry`](crate::NewBucket::key_expiry).
        pub fn ttl_if_none(mut self, ttl: std::time::Duration) -> Self {
            self.$($options).+.ttl = $crate::operations::Ttl::IfNone(ttl);
            self
        }

        /// Sets a time to live for the elements, items or values that this write adds. They also
        /// expire with their key. It needs a bucket with
        /// [`key_expiry`](crate::NewBucket::key_expiry); in the others, use [`ttl`](Self::ttl).
        pub fn element_ttl(mut self, ttl: std::time::Duration) -> Self {
            self.$($options).+.element_ttl = Some(ttl);
            self
        }

        /// Writes data that does not expire, although the bucket has a default time to live. If the
        /// key expires as a whole, it no longer does.
        pub fn no_ttl(mut self) -> Self {
            self.$($options).+.ttl = $crate::operations::Ttl::Never;
            self
        }

        /// Sets how many replicas must acknowledge the write. The other replicas get the write too.
        pub fn w(mut self, w: u8) -> Self {
            self.$($options).+.w = Some(w);
            self
        }

        /// Sets the regions in which the operation needs its replicas. With
        /// [`Scope::Each`](crate::Scope::Each) no stand-in counts.
        pub fn scope(mut self, scope: wire::Scope) -> Self {
            self.$($target).+.scope = scope;
            self
        }

        /// Sets how durable the write must be at each of these replicas.
        pub fn durability(mut self, durability: wire::Durability) -> Self {
            self.$($options).+.durability = Some(durability);
            self
        }

        /// Sets how long the operation may take, all attempts together.
        pub fn timeout(mut self, timeout: std::time::Duration) -> Self {
            self.$($options).+.timeout = Some(timeout);
            self
        }
    };
}

/// Defines the same options, and those for the operation id.
macro_rules! write_options {
    ($($options:ident).+, $($target:ident).+) => {
        $crate::operations::quorum_and_ttl_options!($($options).+, $($target).+);

        /// Sets the operation id, to send the same operation again after an error or a restart. The
        /// cluster recognises an id for 15 minutes, and applies the operation once.
        pub fn operation_id(mut self, operation: wire::OperationId) -> Self {
            self.$($options).+.operation = Some(operation);
            self
        }

        /// Derives the operation id from a string that the program chooses, such as an order
        /// number. The same string on the same key is the same operation, in every process.
        ///
        /// A different change under the same name fails with
        /// [`BadOperation`](crate::ErrorKind::BadOperation). During a network partition, however,
        /// two owners can each accept one of the changes, and both then take effect. Two puts count
        /// as attempts of the same write, so the key keeps one of the two values.
        ///
        /// A retry also fails with `BadOperation` if the write could extend its key's time to live,
        /// and the key has expired since. Send that write again under a new name.
        pub fn idempotency_key(self, name: &str) -> Self {
            let target = &self.$($target).+;
            let operation =
                crate::operation_id::of_idempotency_key(&target.bucket, &target.key, name);
            self.operation_id(operation)
        }
    };
}

/// Defines the options of a write that stand-ins may accept. Takes the field with the
/// [`WriteOptions`](super::send::WriteOptions).
macro_rules! sloppy_options {
    ($options:ident) => {
        /// Sets whether stand-ins may accept the write for owners that are down. They keep it and
        /// hand it over when the owners are back. Stand-ins count for [`w`](Self::w) but not for
        /// [`pw`](Self::pw). A read with r + w > n overlaps only the owners that have the write.
        /// The default is that of the bucket.
        pub fn sloppy(mut self, sloppy: bool) -> Self {
            self.$options.sloppy = Some(sloppy);
            self
        }

        /// Sets how many of the replicas that have the write must be owners. Without
        /// [`sloppy`](Self::sloppy) all of them are.
        pub fn pw(mut self, pw: u8) -> Self {
            self.$options.pw = Some(pw);
            self
        }
    };
}

pub(crate) use {quorum_and_ttl_options, read_options, sloppy_options, write_options};

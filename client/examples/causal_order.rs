//! Who sees one write also sees an earlier one of another key, in any region.
//!
//! If the photo has not reached the reader's region, the read waits or fails with `SessionBehind`.
//! It never reports the photo as missing.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use starling::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client.create_bucket("posts").kind(Kind::Register).await?;

    // The writer stores a photo (A), and then a post (B) with the token of its session.
    let writer = client.session();
    let photo = writer.bucket("posts").register("photo-7");
    photo.set("a starling").await?;
    let post = writer.bucket("posts").register("post-7");
    post.set(writer.token()).await?;

    // A reader that sees the post resumes that session, and so sees the photo.
    let post = client.bucket("posts").register("post-7").read().await?;
    let token = post.into_value().ok_or("there is no post yet")?;
    let reader = client.resume(std::str::from_utf8(&token)?)?;
    let photo = reader.bucket("posts").register("photo-7").read().await?;

    let photo = photo.into_value();
    println!("{photo:?}");
    assert!(photo.is_some());
    client.close().await;
    Ok(())
}
